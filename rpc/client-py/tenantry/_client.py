"""The client, and the checks of its arguments."""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import Any, Union, cast
from uuid import UUID

from ._answers import Decision, Decisions, Entry, NodeFault, Outcome, parse
from ._errors import Error, InvalidArgument, Unavailable
from ._node import Node
from ._overload import Budget
from ._retry import Router
from ._tls import TLS

Id = Union[str, int, UUID]
"""A tenant, a user, or a key. Nodes get its text, as PostgreSQL prints it."""

_MAX_ID_BYTES = 512
_MAX_OPERATIONS = 200
_MAX_TIMEOUT = 24 * 60 * 60
_MAX_STALE = 365 * 24 * 60 * 60


class Client:
    """Asks nodes over HTTP. Share one client: it is safe for threads, and across a fork.

    Args:
        nodes: The URLs of the nodes' rpc ports, or of their load balancer.
        token: The application's token, or a function that runs for each call and returns it.
        ca: A PEM file with the authorities to trust. Default: those of the system.
        cert: A PEM file with a client certificate, for nodes that ask for one.
        key: A PEM file with its key, unless `cert` has that too.
        timeout: The seconds for a whole call, with DNS, connections, and all nodes.
    """

    def __init__(
        self,
        nodes: str | Iterable[str],
        *,
        token: str | Callable[[], str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        cert: str | os.PathLike[str] | None = None,
        key: str | os.PathLike[str] | None = None,
        timeout: float = 5.0,
    ) -> None:
        urls = list(nodes) if _is_collection(nodes) else [cast(str, nodes)]
        if not urls or not all(isinstance(url, str) for url in urls):
            raise InvalidArgument('nodes: must be a list of URLs, such as ["https://host:7070"]')
        urls = list(dict.fromkeys(url.strip() for url in urls))
        if not isinstance(timeout, (int, float)) or not 0 < timeout <= _MAX_TIMEOUT:
            raise InvalidArgument("timeout: must be seconds, above 0 and up to a day")

        tls = None
        if any(url.lower().startswith("https:") for url in urls):
            tls = TLS(ca, cert, key)
        elif ca or cert or key:
            raise InvalidArgument("nodes: ca, cert, and key need https:// URLs")

        if not callable(token):
            _token_text(token)  # A wrong setting fails at the start.
        self._token = token
        self._timeout = timeout
        budget = Budget()
        self._router = Router([Node(url, tls, timeout, budget) for url in urls], budget)

    def authorize(
        self,
        tenant: Id,
        operation: str,
        user: Id,
        current: bool = False,
        *,
        quantity: int | float | Decimal | str | None = None,
        skip_credits: bool = False,
        accept_stale: float = 0,
    ) -> Decision:
        """Decide whether a user may run an operation. An unknown user or operation is a denial.

        Args:
            current: See each earlier change. Use it for requests that grant rights or move money.
            quantity: Multiplies the cost.
            skip_credits: Check only the status, the roles, and the plan.
            accept_stale: Accept a stale yes whose data is at most this many seconds old.

        Raises:
            Unavailable: There is no answer, or only a stale yes.
            InvalidArgument: An argument is invalid, such as a user that is empty or None.
            TokenRefused: The token is wrong, or does not cover the tenant.
        """
        request = _question(tenant, user, current, quantity, skip_credits, accept_stale)
        request["operation"] = _text("operation", operation)
        return self._decide("EntitlementService/Authorize", request, accept_stale)[0]

    def authorize_many(
        self,
        tenant: Id,
        operations: Iterable[str],
        user: Id,
        current: bool = False,
        *,
        quantity: int | float | Decimal | str | None = None,
        skip_credits: bool = False,
        accept_stale: float = 0,
    ) -> Decisions:
        """Decide up to 200 operations, each as `authorize` does. One error fails all."""
        listed = list(operations) if _is_collection(operations) else []
        if not 0 < len(listed) <= _MAX_OPERATIONS:
            raise InvalidArgument(f"operations: must be a list of 1 to {_MAX_OPERATIONS} names")
        request = _question(tenant, user, current, quantity, skip_credits, accept_stale)
        request["operations"] = [_text("operations", operation) for operation in listed]
        return self._decide("DecisionService/AuthorizeMany", request, accept_stale)

    def get(self, tenant: Id, kind: str, key: Id, current: bool = False) -> Entry:
        """Read an item, or raise NotFound. Other errors are as in `authorize`.

        The entry may be stale. Check its `freshness` if a right depends on it.
        """
        request = {
            "tenant": _text("tenant", tenant),
            "kind": _text("kind", kind),
            "key": _text("key", key),
            "current": _flag("current", current),
        }
        return cast(Entry, self._call("CacheService/Get", request).result)

    def close(self) -> None:
        """Close the idle connections. A later call opens a new one."""
        for node in self._router.nodes:
            node.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _decide(self, method: str, request: dict[str, Any], accept_stale: float) -> Decisions:
        outcome = self._call(method, request)
        decisions = cast(Decisions, outcome.result)
        is_accepted = accept_stale > 0 and outcome.age <= accept_stale
        # Nodes of 0.8.0 send each stale yes.
        if outcome.freshness == "stale" and any(decisions) and not is_accepted:
            raise Unavailable("allowed but stale; check the origin of the nodes", "stale")
        return decisions

    def _call(self, method: str, request: dict[str, Any]) -> Outcome:
        deadline = time.monotonic() + self._timeout
        token = _token_text(self._token() if callable(self._token) else self._token)
        body = json.dumps(request).encode()

        def ask(node: Node, end: float) -> Outcome:
            status, response = node.post(method, token, body, end)
            try:
                return parse(node.url, request, status, response)
            except NodeFault as fault:
                if fault.reason == "busy":
                    node.note_overload()
                raise

        outcome = self._router.call(ask, deadline)
        if isinstance(outcome.result, Error):
            raise outcome.result
        return outcome


def _question(
    tenant: Id, user: Id, current: bool, quantity: object, skip_credits: bool, accept_stale: float
) -> dict[str, Any]:
    request = {
        "tenant": _text("tenant", tenant),
        "userId": _text("user", user),
        "current": _flag("current", current),
        "skipCredits": _flag("skip_credits", skip_credits),
    }
    if isinstance(quantity, (float, Decimal)):
        quantity = str(quantity)
    if quantity is not None:
        request["quantity"] = _text("quantity", quantity)
    is_number = isinstance(accept_stale, (int, float)) and not isinstance(accept_stale, bool)
    if not is_number or not 0 <= accept_stale <= _MAX_STALE:
        raise InvalidArgument("accept_stale: must be seconds, from 0 up to a year")
    if accept_stale > 0:
        request["acceptStale"] = f"{accept_stale:.9f}s"
    return request


def _text(name: str, value: object) -> str:
    """Return the text of an ID. str() would take anything, and turn None into a user "None"."""
    if isinstance(value, bool) or not isinstance(value, (str, int, UUID)):
        raise InvalidArgument(f"{name}: must be text or an integer, not {type(value).__name__}")
    try:
        if isinstance(value, int):
            value = str(int(value))  # The str() of an enum is its name.
        elif isinstance(value, UUID):
            value = str(value)
        encoded = value.encode()
    except ValueError:
        encoded = b""
    if not 0 < len(encoded) <= _MAX_ID_BYTES:
        raise InvalidArgument(f"{name}: must have 1 to {_MAX_ID_BYTES} bytes of UTF-8")
    return encoded.decode()


def _flag(name: str, value: object) -> bool:
    if not isinstance(value, bool):  # The text "false" would be true.
        raise InvalidArgument(f"{name}: must be True or False")
    return value


def _is_collection(value: object) -> bool:
    return isinstance(value, Iterable) and not isinstance(value, (str, bytes))


def _token_text(token: object) -> str:
    if token is None:
        return ""
    # A token from a file or a variable may have a byte order mark, and end with a newline.
    if isinstance(token, str):
        token = token.removeprefix("\ufeff")
    if not isinstance(token, str) or not re.fullmatch(r"[!-~]*", token.strip()):
        raise InvalidArgument("token: must be one word of ASCII, without the prefix Bearer")
    return token.strip()
