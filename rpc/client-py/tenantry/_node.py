"""HTTP/1.1 to one address. Each wait ends at a deadline, which is a time.monotonic().

The timeouts of http.client hold for each read, so a slow response could take forever. This module
uses only its parser. It has no locks, because a fork could copy one while another thread holds it.
"""

from __future__ import annotations

import http.client
import io
import math
import os
import re
import socket
import ssl
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, cast
from urllib.parse import urlsplit

from ._answers import NodeFault
from ._errors import InvalidArgument
from ._overload import OVERLOAD_SECONDS, Budget, Dials
from ._tls import TLS

_MAX_RESPONSE_BYTES = 256 << 20
_MAX_IDLE_CONNECTIONS = 64
# A firewall may drop an idle connection without notice.
_MAX_IDLE_SECONDS = 60
# A request is repeated after this silence on a kept connection, or a quarter of a shorter timeout.
_SILENCE_SECONDS = 1.0
# After a late answer, silence means little. For this time, repeats wait _SLOW_FACTOR times as long.
_SLOW_SECONDS = 5
_SLOW_FACTOR = 3
# Two connections take turns of this length. A selector would also wake up for the records of TLS.
_TURN_SECONDS = 0.01
# TCP repeats its first packet after this time too, but a balancer sends that to the same node.
_REDIAL_SECONDS = 1.0
# A call without a connection looks for one after these pauses. They grow, so new calls go first.
_MIN_PAUSE_SECONDS = 0.002
_MAX_PAUSE_SECONDS = 0.05
# A timeout after a shorter wait says nothing about the node.
_MIN_SILENCE_SECONDS = 0.1
# For this time after an answer, a refused dial does not mean that the node is gone.
_ALIVE_SECONDS = 1.0
# A server has ended a connection.
_CLOSED = (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError)

_URL = re.compile(r"https?://([\w.-]+|\[[\da-f:.]+\])(:\d+)?(/[\w.~%/-]*)?", re.ASCII | re.I)


class Node:
    """An address, and its idle connections. A connection serves one call at a time."""

    def __init__(self, url: str, tls: TLS | None, timeout: float, budget: Budget) -> None:
        try:
            if not _URL.fullmatch(url):
                raise ValueError("not a plain URL")
            parts = urlsplit(url)
            self._host = (parts.hostname or "").encode("idna").decode()
            self._port = parts.port or (443 if parts.scheme == "https" else 80)
        except ValueError:
            # The message leaves out the URL, which may have a password.
            message = "nodes: each must be a URL such as https://host:7070, without a login"
            raise InvalidArgument(message) from None
        self.url = url
        self.failed_at = -math.inf
        self._parts = parts
        self._tls = tls if parts.scheme == "https" else None
        self._idle: deque[_Connection] = deque()
        self._lookup: _Lookup | None = None
        self._failures = 0
        self._silence = min(_SILENCE_SECONDS, timeout / 4)
        self._budget = budget
        self._dials = Dials()
        self._connections: set[_Connection] = set()  # Some may be closed.
        self._answered_at = -math.inf
        self._slow_at = -math.inf  # of the last late answer
        self._overloaded_at = -math.inf

    def note_overload(self) -> None:
        """Note a busy, a timeout, or a new connection that the node did not take."""
        self._overloaded_at = time.monotonic()

    def admit_retry(self) -> bool:
        """Report whether a call may send a further request to this node, and count it."""
        return not _is_within(self._overloaded_at, OVERLOAD_SECONDS) or self._budget.spend()

    def post(self, method: str, token: str, body: bytes, deadline: float) -> tuple[int, bytes]:
        """Return the status and the body of the response, or raise a NodeFault."""
        lines = [
            f"POST {self._parts.path.rstrip('/')}/tenantry.v1.{method} HTTP/1.1",
            f"Host: {self._parts.netloc}",
            "Content-Type: application/json",
            f"Content-Length: {len(body)}",
        ]
        if token:
            lines.append(f"Authorization: Bearer {token}")
        request = "\r\n".join(lines).encode() + b"\r\n\r\n" + body

        began = time.monotonic()
        try:
            return self._exchange(request, deadline)
        except (OSError, ValueError, http.client.HTTPException) as cause:
            if _is_timeout(cause) and time.monotonic() - began >= _MIN_SILENCE_SECONDS:
                self.note_overload()
            if self._answered_at < began:
                self._failures += 1
                self.close()  # The idle connections probably lead to the same process.
            raise NodeFault(f"{self.url} {_explain(cause)}", "unreachable") from cause

    def close(self) -> None:
        while connection := self._pop():
            connection.sock.close()

    def _exchange(self, request: bytes, deadline: float) -> tuple[int, bytes]:
        connection = self._acquire(deadline, self._take_idle)
        if connection.is_reusable:
            try:
                winner = self._send_on_kept(connection, request, deadline)
                return self._receive(winner, deadline)
            except (ConnectionError, ssl.SSLError):
                # The node may close an idle connection just as the request sets out.
                if not self.admit_retry():
                    raise
            connection = self._acquire(deadline, lambda: None)
        self._send_on_new(connection, request, deadline)
        return self._receive(connection, deadline)

    def _acquire(self, deadline: float, take_idle: Callable[[], _Connection | None]) -> _Connection:
        """Return an idle connection, or a new one when it is the turn of this call."""
        halfway = deadline - _time_left(deadline) / 2
        pause = _MIN_PAUSE_SECONDS
        while True:
            try:
                connection = take_idle() or self._dial(deadline)
                if connection:
                    return connection
            except _CLOSED:
                # An overloaded node refuses new connections, and goes on with the open ones. A late
                # request would lose one of them at its timeout.
                if not self._is_alive() or time.monotonic() > halfway:
                    raise
            time.sleep(min(pause, _time_left(deadline)))
            pause = min(2 * pause, _MAX_PAUSE_SECONDS)

    def _is_alive(self) -> bool:
        """Report whether the address has connections that get answers."""
        self._forget_closed()
        return bool(self._connections) and _is_within(self._answered_at, _ALIVE_SECONDS)

    def _forget_closed(self) -> None:
        self._connections -= {c for c in self._connections.copy() if c.sock.fileno() < 0}

    def _dial(self, deadline: float) -> _Connection | None:
        """Connect, unless other calls have all turns."""
        if not self._dials.has_room():
            return None
        try:
            with self._dials.turn():
                connection = _Connection(self._connect(deadline))
        except _CLOSED as cause:
            self._fail_dial(cause)
            raise
        self._forget_closed()
        self._connections.add(connection)
        return connection

    def _fail_dial(self, cause: OSError) -> None:
        self._dials.fail(cause)
        if self._is_alive() or not isinstance(cause, ConnectionRefusedError):  # or it is gone
            self.note_overload()

    def _send_on_new(self, connection: _Connection, request: bytes, deadline: float) -> None:
        """Send a request, and wait until its response begins."""
        try:
            with _closed_on_error(connection):
                connection.send(request, deadline)
                while not connection.await_answer(math.inf, deadline):
                    pass
        except _CLOSED as cause:
            self._fail_dial(cause)
            raise

    def _send_on_kept(self, kept: _Connection, request: bytes, deadline: float) -> _Connection:
        """Send a request, and return the connection that has the answer.

        If a node's machine vanishes, its connections only go silent, and a balancer has more nodes.
        So this also asks on a new connection. The first request stays, as the node may be slow.
        """
        began = time.monotonic()
        is_slow = _is_within(self._slow_at, _SLOW_SECONDS)
        silence = self._silence * (_SLOW_FACTOR if is_slow else 1)
        with _closed_on_error(kept):
            kept.send(request, deadline)
            while not kept.await_answer(silence, deadline):
                if _is_within(max(self._slow_at, self._overloaded_at), OVERLOAD_SECONDS):
                    is_queued = self._answered_at > began
                    if is_queued or not self._budget.spend():
                        continue
                # A dial that hangs must leave time to read the first answer.
                halfway = deadline - _time_left(deadline) / 2
                try:
                    new = self._dial(halfway)
                    if not new:
                        silence = min(silence, _MAX_PAUSE_SECONDS)
                        continue
                    with _closed_on_error(new):
                        new.send(request, halfway)
                        winner = _race(kept, new, deadline)
                except OSError:
                    continue  # A node that shuts down refuses connections, and still answers.
                if winner is new:
                    kept.sock.close()
                    self.close()  # Each idle connection to that machine would delay another call.
                else:
                    new.sock.close()
                    self._slow_at = time.monotonic()
                return winner
        return kept

    def _receive(self, connection: _Connection, deadline: float) -> tuple[int, bytes]:
        with _closed_on_error(connection):
            response = connection.receive(deadline)
        self._answered_at = time.monotonic()
        if connection.is_reusable and len(self._idle) < _MAX_IDLE_CONNECTIONS:
            self._idle.append(connection)
        else:
            connection.sock.close()
        return response

    def _pop(self) -> _Connection | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None

    def _take_idle(self) -> _Connection | None:
        while connection := self._pop():
            if connection.is_ready():
                return connection
            connection.sock.close()
        return None

    def _connect(self, deadline: float) -> socket.socket:
        addresses = deque(self._resolve(deadline))
        addresses.rotate(-self._failures)  # A frozen node still accepts connections.
        redial = _REDIAL_SECONDS
        while True:
            candidate = addresses.popleft()
            family, kind, protocol, _, address = candidate
            share = _time_left(deadline) / (2 if addresses else 1)
            sock = None
            try:
                sock = socket.socket(family, kind, protocol)
                sock.settimeout(min(share, redial))
                sock.connect(address)
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if not self._tls:
                    return sock
                sock.settimeout(_time_left(deadline))  # It holds for the whole handshake.
                return self._tls.wrap(sock, self._host)
            except OSError as error:
                if sock:
                    sock.close()
                if isinstance(error, socket.timeout):
                    # A balancer may still list a vanished node. It picks again for a new socket.
                    addresses.append(candidate)
                    redial *= 2
                if not addresses or isinstance(error, ssl.SSLError):
                    raise

    def _resolve(self, deadline: float) -> list[Any]:
        try:
            return _addresses(self._host, self._port, socket.AI_NUMERICHOST)
        except socket.gaierror:
            pass  # The host is a name.
        # Calls share a lookup, so that threads do not pile up while DNS hangs.
        lookup = self._lookup
        if lookup is None or not lookup.thread.is_alive():
            lookup = _Lookup(self._host, self._port)
            try:
                lookup.thread.start()
            except RuntimeError as error:
                raise OSError(f"no thread for DNS: {error}") from error
            self._lookup = lookup
        lookup.thread.join(_time_left(deadline))
        if not lookup.addresses:
            raise OSError(f"DNS: {lookup.problem}")
        return lookup.addresses


class _Lookup:
    """Resolves a name. It needs a thread, because getaddrinfo has no timeout."""

    def __init__(self, host: str, port: int) -> None:
        # A subclass of Thread would miss the patches that gevent applies after the import.
        self.thread = threading.Thread(target=self._run, name="tenantry-dns", daemon=True)
        self.host = host
        self.port = port
        self.addresses: list[Any] = []
        self.problem = "timed out"

    def _run(self) -> None:
        try:
            self.addresses = _addresses(self.host, self.port, 0)
        except OSError as error:
            self.problem = str(error)


class _Connection:
    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.is_reusable = False
        self._pid = os.getpid()
        self._head = b""  # The bytes of the response that await_answer has read.
        self._used_at = time.monotonic()

    def is_ready(self) -> bool:
        """Report whether an idle connection is this process's own, open, and silent."""
        if self._pid != os.getpid() or time.monotonic() - self._used_at > _MAX_IDLE_SECONDS:
            return False
        try:
            self.sock.settimeout(0)
            self.sock.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError)) or _is_timeout(error)
        return False

    def send(self, request: bytes, deadline: float) -> None:
        while request:
            self.sock.settimeout(_time_left(deadline))
            sent = self.sock.send(request)
            request = request[sent:]

    def await_answer(self, seconds: float, deadline: float) -> bool:
        """Report whether the response begins within some seconds. Raise after the deadline."""
        self.sock.settimeout(min(seconds, _time_left(deadline)))
        try:
            self._head = self.sock.recv(io.DEFAULT_BUFFER_SIZE)
        except OSError as error:
            if _is_timeout(error):
                return False
            raise
        if not self._head:
            raise ConnectionResetError("the connection was closed without a response")
        return True

    def receive(self, deadline: float) -> tuple[int, bytes]:
        body = bytearray()
        reader = cast(socket.socket, _Reader(self.sock, self._head, deadline))
        self._head = b""
        with http.client.HTTPResponse(reader, method="POST") as response:
            response.begin()
            while chunk := response.read(1 << 16):
                body += chunk
                if len(body) > _MAX_RESPONSE_BYTES:
                    raise http.client.HTTPException("the response is too large")
            # After a status such as 103, the real response is still to come.
            if response.length or response.status < 200:
                raise http.client.HTTPException("the response is incomplete")
            self.is_reusable = not response.will_close
        self._used_at = time.monotonic()
        return response.status, bytes(body)


class _Reader(io.RawIOBase):
    """Stands in for the socket of an HTTPResponse, and gives all its reads one deadline."""

    def __init__(self, sock: socket.socket, head: bytes, deadline: float) -> None:
        self._sock = sock
        self._head = io.BytesIO(head)
        self._deadline = deadline

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        count = self._head.readinto(buffer)
        if count:
            return count
        self._sock.settimeout(_time_left(self._deadline))
        return self._sock.recv_into(buffer)


def _addresses(host: str, port: int, flags: int) -> list[Any]:
    # The replacements of gevent and eventlet need text, and have other names for the arguments.
    return socket.getaddrinfo(host, port, socket.AF_UNSPEC, socket.SOCK_STREAM, 0, flags)


@contextmanager
def _closed_on_error(connection: _Connection) -> Iterator[None]:
    try:
        yield
    except BaseException:
        # The next question on this connection would get the late reply.
        connection.sock.close()
        raise


def _race(kept: _Connection, new: _Connection, deadline: float) -> _Connection:
    """Return the connection whose response begins first. Raise if the new one fails."""
    while True:
        try:
            if kept.await_answer(_TURN_SECONDS, deadline):
                return kept
        except OSError:
            return new
        if new.await_answer(_TURN_SECONDS, deadline):
            return new


def _is_within(moment: float, seconds: float) -> bool:
    return time.monotonic() - moment < seconds


def _time_left(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise socket.timeout("timed out")
    return left


def _is_timeout(error: Exception) -> bool:
    is_from_eventlet = isinstance(error, ssl.SSLError) and error.args == ("timed out",)
    return is_from_eventlet or isinstance(error, socket.timeout)


def _explain(cause: Exception) -> str:
    if _is_timeout(cause):
        return "did not answer in time; check the node, or raise timeout"
    if isinstance(cause, ssl.SSLError):
        return f"failed in TLS ({cause}); check https://, the host name, ca, cert, and key"
    if isinstance(cause, OSError):
        return f"is unreachable ({cause}); check that a node runs at this address"
    return f"did not answer like a node ({cause!r:.100}); use its rpc port (7070 by default)"
