"""The cases of the retry rule that all libraries share. Their file explains the words."""

from __future__ import annotations

import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from fakes import Fake, batch, failure, no, value, yes

import tenantry

CASES = Path(__file__).parents[2] / "internal/retry/testdata/libraries.txt"
STATES = ["FRESH", "PROVISIONAL", "STALE"]
KNOWLEDGE = "tenantry.v1.Knowledge"
ERRORS = {
    "cold": failure("unavailable", "connect", {KNOWLEDGE: b""}),
    "changed": failure("unavailable", "connect", {KNOWLEDGE: b"\x08\x01"}),
    "refused": failure("unavailable", "stale", {KNOWLEDGE: b""}),
    "mixed": failure("unavailable", "stale", {KNOWLEDGE: b"\x08\x01"}),
    "untold": failure("unavailable", "connect"),
    "busy": failure("unavailable", "busy"),
}


def reply(text: str) -> tuple[int, dict[str, Any]]:
    if text in ERRORS:
        return ERRORS[text]
    level, *words = text.upper().split()
    state = level if level in STATES else "FRESH"
    is_current = level != "NONCURRENT"
    if words == ["ABSENT"]:
        # As at a real node, an age, a name, and an epoch stand between the state and current.
        freshness = bytes([8, STATES.index(state) + 1]) + b"\x1a\x03\x08\x80\x01\x3a\x01n"
        freshness += b"\x41" + 4 * b"\x48\x01" + (b"\x48\x01" if is_current else b"")
        return failure("not_found", "absent", {"tenantry.v1.Freshness": freshness})
    if len(words) > 1:
        status, answer = batch(state, *(word == "YES" for word in words))
    else:
        status, answer = {"YES": yes(state), "NO": no(state)}.get(words[0]) or value(state, *words)
    if level == "OUTDATED":
        answer["rules"] = 2
    if level == "UNVERSIONED":
        del answer["rules"]
    if not is_current:
        del answer["freshness"]["current"]
    return status, answer


def describe(client: tenantry.Client, call: str) -> str:
    current = call.startswith("current ")
    options = {"current": current, "accept_stale": 3600 if call.startswith("tolerant ") else 0}
    try:
        if call.endswith("read"):
            entry = client.get(1, "config", "a", current)
            return f"{entry.freshness} {entry.value}"
        if call.endswith("decision"):
            decisions = [client.authorize(1, "0", "ann", **options)]
        else:
            decisions = list(client.authorize_many(1, ["0", "1"], "ann", **options))
    except tenantry.NotFound:
        return "absent"
    except tenantry.Unavailable as error:
        asks_for_upgrade = "too old for this library; upgrade it to 0.8.0" in str(error)
        return "too old" if error.reason == "old_node" and asks_for_upgrade else "unavailable"
    return " ".join([decisions[0].freshness, *("yes" if d else "no" for d in decisions)])


# A busy machine must not look like a frozen node.
@mock.patch("tenantry._retry._PATIENCE", 30)
@mock.patch("tenantry._node._SILENCE_SECONDS", 30)
@mock.patch("tenantry._node.OVERLOAD_SECONDS", 600)
class RetryCases(unittest.TestCase):
    def test_the_cases_of_all_libraries(self) -> None:
        fakes = [Fake(self) for _ in range(4)]
        lines = [line for line in CASES.read_text().splitlines() if line and line[0] != "#"]
        self.assertTrue(lines)
        for line in lines:
            given, want = line.split(" -> ")
            call, texts = given.split(": ")
            replies = [reply(text) for text in texts.split(" | ")]
            for fake in fakes:
                fake.replies = replies  # They share the list, so the replies come in turn.
                fake.requests.clear()
            urls = [fake.url for fake in fakes[: len(replies)]]
            with self.subTest(given), tenantry.Client(urls, timeout=60) as client:
                call, calls = ("decision", 300) if call == "peak" else (call, 1)
                for _ in range(calls):
                    self.assertEqual(describe(client, call), want)
                requests = sum(len(fake.requests) for fake in fakes)
                self.assertLessEqual(requests, calls + calls // 10 + 20)

    def test_a_stale_yes_counts_only_up_to_the_accepted_age(self) -> None:
        stale = yes("STALE")
        stale[1]["freshness"]["age"] = "8.500s"
        node = Fake(self, stale)
        with tenantry.Client(node.url, timeout=60) as client:
            self.assertTrue(client.authorize(1, "0", "ann", accept_stale=8.5))
            self.assertEqual(node.requests[-1]["acceptStale"], "8.500000000s")
            for seconds in (8.4, 0):
                with self.assertRaises(tenantry.Unavailable) as raised:
                    client.authorize(1, "0", "ann", accept_stale=seconds)
                self.assertEqual(raised.exception.reason, "stale")
            self.assertNotIn("acceptStale", node.requests[-1])
            for invalid in (True, -1, "60", float("nan"), float("inf")):
                with self.assertRaisesRegex(tenantry.InvalidArgument, "accept_stale"):
                    client.authorize(1, "0", "ann", accept_stale=invalid)
