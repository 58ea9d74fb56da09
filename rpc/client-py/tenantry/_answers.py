"""The answers of nodes, and their form in the JSON of the Connect protocol."""

from __future__ import annotations

import base64
import json
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Literal, NoReturn, SupportsIndex, overload

from ._errors import Error, InvalidArgument, NotFound, TokenRefused, Unavailable

Freshness = Literal["fresh", "provisional", "stale"]
# The best comes first. A level's index is its number in the protocol, less 1.
LEVELS: tuple[Freshness, ...] = ("fresh", "provisional", "stale")

# With these reasons, a node says nothing about the data, so any other node may answer.
_NODE_FAULTS = ("busy", "no_keys", "no_owner", "canceled")
# The version of the rules in 0.8.0, the oldest release that this library supports.
_OLDEST_RULES = 3
# The numbers of the fields that this library reads in the details of an error.
_REASON = 1  # of ErrorInfo
_OF_CHANGE = 1  # of Knowledge
_STATE = 1  # of Freshness
_CURRENT = 9  # of Freshness


@dataclass(frozen=True)
class Decision:
    """Whether a user may run an operation. It is true if the operation is allowed."""

    operation: str
    allowed: bool
    reasons: list[str]
    """Each reason for a denial, as "code: text for people"."""
    freshness: Freshness
    """A yes is "stale" only with `accept_stale`."""
    role: str | None = None
    """The role that permits an allowed operation."""
    cost: Decimal | None = None
    """The total for the quantity. A decision reserves nothing."""
    available: Decimal | None = None
    """The payer's balance."""

    def __bool__(self) -> bool:
        return self.allowed


class Decisions(tuple[Decision, ...]):
    """The decisions of a batch, in the order of its operations."""

    def __bool__(self) -> NoReturn:
        # A plain tuple of denials would be true.
        raise TypeError("a batch is neither allowed nor denied; use all() or any()")

    @overload
    def __getitem__(self, index: SupportsIndex) -> Decision: ...

    @overload
    def __getitem__(self, index: slice) -> Decisions: ...

    def __getitem__(self, index: Any) -> Any:
        found = super().__getitem__(index)
        return Decisions(found) if isinstance(index, slice) else found


@dataclass(frozen=True)
class Entry:
    """An item of the origin. Fractions in its JSON value are exact Decimals."""

    value: Any
    freshness: Freshness


class NodeFault(Unavailable):
    """One address has failed, and has said nothing about the data."""


@dataclass(frozen=True)
class Outcome:
    """What one node has said about the data."""

    result: Decisions | Entry | Error
    freshness: Freshness | None = None
    """An error has none, unless it is an absence."""
    yields_to: Freshness | None = None
    """The worst answer of another node that may replace this one. With None, it stands."""
    knows_change: bool = False
    """The node has failed, and knows of a change that another node may have missed."""
    age: float = 0
    """The seconds since the oldest input of a decision was verified."""


def parse(url: str, request: dict[str, Any], status: int, body: bytes) -> Outcome:
    """Read the response to a request, or raise a NodeFault."""
    try:
        response = json.loads(body)
        if status != 200:
            return _failure(url, request, response)
        return _answer(url, request, response)
    except (ArithmeticError, AttributeError, LookupError, RecursionError, TypeError, ValueError):
        advice = "use the rpc port of a node (7070 by default), or check the proxy's route"
        if status == 400 and url.startswith("http:"):
            advice = "if it needs TLS, use an https:// URL"
        elif status == 431:
            advice = "the headers are too large, so check the token"
        message = f"{url} did not answer like a node (HTTP {status}); {advice}"
        raise NodeFault(message, "unreachable") from None


def _answer(url: str, request: dict[str, Any], response: dict[str, Any]) -> Outcome:
    freshness = LEVELS[LEVELS.index(response["freshness"]["state"].lower())]
    is_stale = freshness == "stale"

    # A node ignores the fields that it does not know. So an answer that lacks a field which this
    # library needs is an error, and never a yes.
    if request["current"] and not response["freshness"].get("current"):
        raise _old_node(url)

    if "key" in request:
        value = json.loads(_bytes(response["value"]), parse_float=Decimal)
        return Outcome(Entry(value, freshness), freshness, "fresh" if is_stale else None)

    if response.get("rules", 0) < _OLDEST_RULES:
        raise _old_node(url)
    if "operation" in request:
        results = [{**response, "operation": request["operation"]}]
    else:
        results = response["results"]
        if [result["operation"] for result in results] != request["operations"]:
            raise ValueError("the results are for other operations")
    decisions = Decisions(_decision(result, freshness) for result in results)
    is_stale_yes = is_stale and any(decisions)
    age = float(response["freshness"].get("age", "0s").removesuffix("s"))
    return Outcome(decisions, freshness, "provisional" if is_stale_yes else None, age=age)


def _decision(result: dict[str, Any], freshness: Freshness) -> Decision:
    cost = result.get("creditCost")
    available = result.get("availableCredits")
    return Decision(
        operation=result["operation"],
        allowed=result.get("allowed") is True,
        reasons=result.get("reasons", []),
        freshness=freshness,
        role=result.get("role"),
        cost=Decimal(cost) if cost else None,
        available=Decimal(available) if available else None,
    )


def _failure(url: str, request: dict[str, Any], response: dict[str, Any]) -> Outcome:
    if response.get("reason") == "busy":  # The node has not looked at the protocol.
        raise NodeFault(f"{url}: {response['error']}", "busy")
    code = response["code"]
    message = response.get("message", code)
    details = {d["type"]: _fields(_bytes(d.get("value", ""))) for d in response["details"]}
    reason = details["google.rpc.ErrorInfo"][_REASON].decode()  # Each error of a node has one.

    if reason in _NODE_FAULTS:
        raise NodeFault(f"{url}: {message}", reason)
    if code == "invalid_argument":
        return Outcome(InvalidArgument(message, reason))
    if code == "failed_precondition":
        return Outcome(Error(message, reason))
    if code in ("unauthenticated", "permission_denied"):
        advice = 'pass a valid token for this tenant ("tenantry token new" makes one)'
        return Outcome(TokenRefused(f"{url}: {message}; {advice}", reason))
    if code == "not_found":
        freshness = details.get("tenantry.v1.Freshness")
        if freshness is None:
            return Outcome(NotFound(message, reason))
        if request["current"] and not freshness.get(_CURRENT):
            raise _old_node(url)
        levels = dict(enumerate(LEVELS, 1))
        return Outcome(NotFound(message, reason), levels.get(freshness.get(_STATE, 0)))

    error = Unavailable(f"{url}: {message}", reason)
    if code == "resource_exhausted":
        return Outcome(error)  # A limit holds, although another node has room.
    # Without a Knowledge, the node may know of a change.
    knowledge = details.get("tenantry.v1.Knowledge")
    knows_change = knowledge is not None and bool(knowledge.get(_OF_CHANGE))
    yields_to: Freshness = "fresh" if knowledge is None or knows_change else "stale"
    return Outcome(error, yields_to=yields_to, knows_change=knows_change)


def _old_node(url: str) -> NodeFault:
    problem = "the node is too old for this library; upgrade it to 0.8.0"
    return NodeFault(f"{url}: {problem}", "old_node")


def _fields(data: bytes) -> dict[int, Any]:
    """Decode a protobuf message into an integer or bytes for each field number."""
    fields: dict[int, Any] = {}
    at = 0
    while at < len(data):
        tag, at = _varint(data, at)
        number, wire_type = divmod(tag, 8)
        if wire_type == 0:
            fields[number], at = _varint(data, at)
            continue
        if wire_type == 2:
            size, at = _varint(data, at)
        else:
            size = {1: 8, 5: 4}[wire_type]
        fields[number] = data[at : at + size]
        at += size
    return fields


def _varint(data: bytes, start: int) -> tuple[int, int]:
    """Return the number that begins at an index, and the index after it."""
    number = 0
    for i, byte in enumerate(data[start : start + 10]):
        number |= (byte & 0x7F) << (7 * i)
        if byte < 0x80:
            return number, start + i + 1
    raise ValueError("a number has no end")


def _bytes(text: str) -> bytes:
    return base64.b64decode(text + "==")  # Connect leaves out the padding.
