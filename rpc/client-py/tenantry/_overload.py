"""Keeps a client from feeding a peak. A race between threads only changes a count slightly.

A call may ask again after a failure. That is free at a node that keeps up, so a dead or frozen node
costs no call. At an overloaded node, it needs the budget, so a peak grows by a tenth at most.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterator
from contextlib import contextmanager

# A node counts as overloaded for this time after the last sign.
OVERLOAD_SECONDS = 2.0
# This many calls earn one retry. A client starts with _FIRST_RETRIES, and saves up to _MAX_SAVED.
_CALLS_PER_RETRY = 10
_FIRST_RETRIES = 10
_MAX_SAVED = 100
# Bounds the dials to an address, with their handshakes.
_MAX_DIALS = 4
# A dial that hangs counts for this time, because a load balancer may have a better node.
_TURN_SECONDS = 0.5
# This many dials may fail: at once, and then in each second. Further ones are not tried.
_MAX_FAILED_DIALS = 20


class Budget:
    """The retries of a client at overloaded nodes."""

    def __init__(self) -> None:
        self._calls = _FIRST_RETRIES * _CALLS_PER_RETRY

    def earn(self) -> None:
        self._calls = min(self._calls + 1, _MAX_SAVED * _CALLS_PER_RETRY)

    def spend(self) -> bool:
        """Take one retry, and report whether there was one."""
        if self._calls < _CALLS_PER_RETRY:
            return False
        self._calls -= _CALLS_PER_RETRY
        return True


class Allowance:
    """Limits useless attempts to a burst, and then to a rate."""

    def __init__(self, burst: int, per_second: int) -> None:
        self._seconds = 1 / per_second
        self._burst = burst
        self._full_at = -math.inf

    def allows(self) -> bool:
        return self._full_at - time.monotonic() <= self._burst * self._seconds

    def waste(self) -> None:
        self._full_at = max(self._full_at, time.monotonic()) + self._seconds


class Dials:
    """Bounds the new connections to one address. A handshake costs a node far more than a call."""

    def __init__(self) -> None:
        # Each has the time at which it began. So those that a fork has copied expire.
        self._turns: dict[object, float] = {}
        self._failures = Allowance(_MAX_FAILED_DIALS, _MAX_FAILED_DIALS)
        self._last_failure = ""

    def has_room(self) -> bool:
        """Report whether a dial may begin. Raise if too many have failed."""
        if not self._failures.allows():
            raise ConnectionError(self._last_failure)
        since = time.monotonic() - _TURN_SECONDS
        return sum(began > since for began in self._turns.copy().values()) < _MAX_DIALS

    @contextmanager
    def turn(self) -> Iterator[None]:
        key = object()
        self._turns[key] = time.monotonic()
        try:
            yield
        finally:
            del self._turns[key]

    def fail(self, cause: OSError) -> None:
        """Count a dial that has failed, or a connection that has ended before its first byte."""
        self._last_failure = str(cause)
        self._failures.waste()
