"""Chooses the nodes for a call, and the answer that counts.

A node may be the only one that is cut off from the origin, or that lacks a tenant in an outage. So
if it has no answer, or only a stale yes or value, a call asks other nodes. A denial and an absence
always stand. A stale yes gives way to a denial, and to an error that reports a change. All
libraries run the cases in rpc/internal/retry/testdata.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from ._answers import LEVELS, Decisions, NodeFault, Outcome
from ._errors import Unavailable
from ._node import Node
from ._overload import Allowance, Budget

# Only time shows a frozen node. These seconds outlast the default of origin.timeout.
_PATIENCE = 2.5
_MAX_RETRIES = 2
# Retries that bring nothing better have a budget, so an outage of all nodes hardly adds load.
_BURST = 100
_PER_SECOND = 20

# Asks one node until a deadline. It may raise a NodeFault.
Ask = Callable[[Node, float], Outcome]


class Router:
    """Stays with a node until it fails. A race between threads only changes the next choice."""

    def __init__(self, nodes: list[Node], budget: Budget) -> None:
        self.nodes = nodes
        self._budget = budget
        self._useless = Allowance(_BURST, _PER_SECOND)

    def call(self, ask: Ask, deadline: float) -> Outcome:
        self._budget.earn()
        untried = sorted(self.nodes, key=lambda node: node.failed_at)
        node, outcome = _first_outcome(ask, untried, deadline)
        if outcome.yields_to is None:
            return outcome
        better = self._improve(ask, outcome, untried, deadline)
        if better.yields_to is None:
            node.failed_at = time.monotonic()
        return better

    def _improve(self, ask: Ask, held: Outcome, others: list[Node], deadline: float) -> Outcome:
        deadline = min(deadline, time.monotonic() + _PATIENCE)
        seen = [held]
        for node in others[:_MAX_RETRIES]:
            if time.monotonic() >= deadline or not self._useless.allows() or not node.admit_retry():
                break
            try:
                other = ask(node, deadline)
            except NodeFault:
                node.failed_at = time.monotonic()
                self._useless.waste()
                continue
            if _replaces(other, held, seen):
                held = other
            else:
                self._useless.waste()
            if held.yields_to is None:
                node.failed_at = -math.inf
                break
            seen.append(other)
        return held


def _first_outcome(ask: Ask, untried: list[Node], deadline: float) -> tuple[Node, Outcome]:
    """Ask one node after the other, and remove each from untried. A repeat is safe."""
    faults: dict[Node, NodeFault] = {}
    silent: set[Node] = set()
    # Each address gets two attempts, because a load balancer has more nodes.
    for node in untried * 2:
        now = time.monotonic()
        if now >= deadline or (faults and not node.admit_retry()):
            break
        if node in untried:
            untried.remove(node)
        left = deadline - now
        if untried:
            end = now + min(_PATIENCE, left / 2)
        elif silent - {node} and left > 2 * _PATIENCE:
            end = now + left / 2  # This node may be the frozen one, and the other only slow.
        else:
            end = deadline
        try:
            outcome = ask(node, end)
        except NodeFault as fault:
            node.failed_at = time.monotonic()
            faults[node] = fault
            if node.failed_at >= end:
                silent.add(node)
        else:
            node.failed_at = -math.inf
            return node, outcome
    if not faults:
        raise Unavailable("the time ended before a node was asked; raise timeout", "unreachable")
    first = next(iter(faults.values()))
    raise Unavailable(". ".join(map(str, faults.values())), first.reason) from first.__cause__


def _replaces(other: Outcome, held: Outcome, seen: list[Outcome]) -> bool:
    """Report whether an outcome takes the place of the held one. Seen has all earlier outcomes."""
    if any(_allows_more(other, earlier) for earlier in seen):
        return False
    # If any node knows of a change, the next one's grace must not bring the old right back.
    needed = min(LEVELS.index(earlier.yields_to or "stale") for earlier in seen)
    is_fresh_enough = other.freshness in LEVELS[: needed + 1]
    is_stale_yes = isinstance(held.result, Decisions)  # All other decisions end the retries.
    refuses = other.knows_change or _allows_more(held, other)
    return is_fresh_enough or (is_stale_yes and refuses)


def _allows_more(one: Outcome, other: Outcome) -> bool:
    """Report whether one outcome allows an operation that another denies."""
    if not isinstance(one.result, Decisions) or not isinstance(other.result, Decisions):
        return False
    return any(mine and not theirs for mine, theirs in zip(one.result, other.result))
