"""Which nodes a call asks, and whose answer counts."""

import itertools
import json
import unittest
from unittest import mock

from fakes import Fake, batch, failure, hang_up, no, silence, value, yes

import tenantry
from tenantry._answers import NodeFault

LACKS_DATA = failure("unavailable", "connect", {"tenantry.v1.Knowledge": b""})
KNOWS_CHANGE = failure("unavailable", "too_old", {"tenantry.v1.Knowledge": b"\x08\x01"})
UNTOLD = failure("unavailable", "timeout")
ABSENT = failure("not_found", "absent", {"tenantry.v1.Freshness": b"\x08\x01\x10\x01"})
ABSENT_IN_GRACE = failure("not_found", "absent", {"tenantry.v1.Freshness": b"\x08\x02"})


def decide(client, **options):
    decision = client.authorize(1, "docs.write", "ann", **options)
    return f"{decision.freshness} {'yes' if decision else 'no'}"


def decide_two(client):
    return [decision.allowed for decision in client.authorize_many(1, ["0", "1"], "ann")]


def read(client):
    return client.get(1, "config", "a").value


class RetryTests(unittest.TestCase):
    def setUp(self):
        self.fakes = [Fake(self) for _ in range(4)]
        # A busy machine must not look like a frozen node.
        for name in ("_retry._PATIENCE", "_node._SILENCE_SECONDS"):
            patient = mock.patch(f"tenantry.{name}", 30)
            patient.start()
            self.addCleanup(patient.stop)

    def client(self, *replies):
        for fake, reply in zip(self.fakes, replies):
            fake.replies = [reply]
            fake.requests.clear()
        client = tenantry.Client([fake.url for fake in self.fakes[: len(replies)]], timeout=60)
        self.addCleanup(client.close)
        return client

    def outcome(self, call, replies):
        """Return the result of a call, or the reason of its error."""
        with self.client(*replies) as client:
            try:
                return call(client)
            except tenantry.Error as error:
                return error.reason

    def check(self, call, cases):
        for name, (*replies, want) in cases.items():
            with self.subTest(name):
                self.assertEqual(self.outcome(call, replies), want)

    def test_decisions(self):
        grace = yes("PROVISIONAL")
        stale = yes("STALE")
        cases = {
            "a denial stands": (no(), yes(), "fresh no"),
            "a stale denial stands": (no("STALE"), yes(), "stale no"),
            "a provisional yes stands": (grace, no(), "provisional yes"),
            "a stale yes is no answer": (stale, "stale"),
            "two stale yeses": (stale, stale, "stale"),
            "a stale yes, then a grace": (stale, grace, "provisional yes"),
            "a stale yes, then a denial": (stale, no(), yes(), "fresh no"),
            "a stale yes, then a dead node": (stale, hang_up, yes(), "fresh yes"),
            "no data, then a grace": (LACKS_DATA, grace, "provisional yes"),
            "no data, then a stale yes": (LACKS_DATA, stale, "stale"),
            "no data, then a stale denial": (LACKS_DATA, no("STALE"), yes(), "stale no"),
            "a change, then a grace": (KNOWS_CHANGE, grace, "too_old"),
            "a change, then a fresh yes": (KNOWS_CHANGE, yes(), "fresh yes"),
            "an untold cause, then a grace": (UNTOLD, grace, "timeout"),
            "an untold cause, then a fresh yes": (UNTOLD, yes(), "fresh yes"),
            "only two more nodes": (LACKS_DATA, LACKS_DATA, LACKS_DATA, yes(), "connect"),
            "dead nodes do not count": (hang_up, hang_up, hang_up, grace, "provisional yes"),
            "a busy node": (failure("unavailable", "busy"), grace, "provisional yes"),
            "a limit stands": (failure("resource_exhausted", "tenant_rate"), yes(), "tenant_rate"),
            "an unknown freshness": (yes("NEWER"), "unreachable"),
        }
        self.check(decide, cases)

    def test_no_grace_counts_after_any_node_knows_of_a_change(self):
        for weak in itertools.product([LACKS_DATA, KNOWS_CHANGE, yes("STALE"), hang_up], repeat=2):
            with self.subTest(weak=weak):
                got = self.outcome(decide, [*weak, yes("PROVISIONAL")])
                self.assertEqual(got == "provisional yes", KNOWS_CHANGE not in weak)

    def test_a_stale_yes_gives_way_to_a_change_or_a_denial(self):
        stale = yes("STALE")
        cases = {
            "a change": (stale, KNOWS_CHANGE, "too_old"),
            "a change, then a grace": (stale, KNOWS_CHANGE, yes("PROVISIONAL"), "too_old"),
            "a change, then a stale denial": (stale, KNOWS_CHANGE, no("STALE"), "too_old"),
            "a change, then a fresh yes": (stale, KNOWS_CHANGE, yes(), "fresh yes"),
            "not to a lack of data": (stale, LACKS_DATA, "stale"),
            "not to an untold cause": (stale, UNTOLD, "stale"),
            "a stale denial": (stale, no("STALE"), yes(), "stale no"),
            "an untold cause, then a denial": (stale, UNTOLD, no("STALE"), "stale no"),
        }
        self.check(decide, cases)

    def test_a_retry_allows_nothing_that_any_node_has_denied(self):
        self.assertEqual(self.outcome(decide, [KNOWS_CHANGE, no("STALE"), yes()]), "too_old")
        stale = batch("STALE", True, False)
        same = batch("FRESH", True, False)
        cases = {
            "a change, then more": (stale, KNOWS_CHANGE, batch("FRESH", True, True), "too_old"),
            "a change, then the same": (stale, KNOWS_CHANGE, same, [True, False]),
            "the denial of a refused batch": (stale, batch("STALE", False, True), same, "stale"),
        }
        self.check(decide_two, cases)

    def test_in_any_order_only_a_fresh_yes_may_follow_a_change_or_a_denial(self):
        refusals = [KNOWS_CHANGE, no("STALE"), no()]
        replies = [yes("STALE"), yes("PROVISIONAL"), yes(), LACKS_DATA, *refusals]
        for length in (1, 2, 3):
            for order in itertools.product(replies, repeat=length):
                with self.subTest(order=order):
                    got = self.outcome(decide, order)
                    seen = [reply for reply, fake in zip(order, self.fakes) if fake.requests]
                    if any(reply in refusals for reply in seen):
                        # The client turns a stale yes into an error with the reason "stale".
                        self.assertNotIn(got, ("stale", "provisional yes"))

    def test_batches(self):
        stale = batch("STALE", True, False)
        cases = {
            "the same": (stale, batch("FRESH", True, False), [True, False]),
            "fewer rights": (stale, batch("FRESH", False, False), [False, False]),
            "fewer stale rights": (stale, batch("STALE", False, False), [False, False]),
            "more rights": (stale, batch("FRESH", True, True), "stale"),
            "denials": (batch("STALE", False, False), batch("FRESH", True, True), [False, False]),
            "a missing result": (batch("FRESH", True), "unreachable"),
        }
        self.check(decide_two, cases)

    def test_reads(self):
        cases = {
            "a fresh value replaces a stale one": (value("STALE", "1"), value("FRESH", "2"), 2),
            "a grace does not": (value("STALE", "1"), value("PROVISIONAL", "2"), 1),
            "a fresh absence does": (value("STALE", "1"), ABSENT, "absent"),
            "a change does not": (value("STALE", "1"), KNOWS_CHANGE, value("PROVISIONAL", "2"), 1),
            "a change sticks": (LACKS_DATA, KNOWS_CHANGE, value("STALE", "2"), "connect"),
            "an absence stands": (ABSENT, value("FRESH", "2"), "absent"),
            "no data, then a stale value": (LACKS_DATA, value("STALE", "2"), 2),
            "a change, then an older absence": (KNOWS_CHANGE, ABSENT_IN_GRACE, "too_old"),
        }
        self.check(read, cases)

    def test_later_calls_avoid_a_failed_node(self):
        for reply in (hang_up, yes("STALE"), LACKS_DATA):
            with self.subTest(reply):
                client = self.client(reply, yes())
                for _ in range(5):
                    self.assertEqual(decide(client), "fresh yes")
                self.assertEqual(len(self.fakes[0].requests), 1)

    def test_later_calls_avoid_a_frozen_node(self):
        client = self.client(silence, yes())
        with mock.patch("tenantry._retry._PATIENCE", 0.2):
            self.assertEqual(decide(client), "fresh yes")
        self.fakes[0].replies = [no()]
        self.assertEqual(decide(client), "fresh yes")

    def test_a_long_timeout_leaves_time_for_a_slow_node(self):
        now = 0.0

        def post(node, method, token, body, deadline):
            nonlocal now
            if node.url == self.fakes[0].url and deadline - now > 3:
                return 200, json.dumps(yes()[1])
            now = deadline
            raise NodeFault("silent")

        clock = mock.patch("time.monotonic", lambda: now)
        patience = mock.patch("tenantry._retry._PATIENCE", 2.5)
        with clock, patience, mock.patch("tenantry._node.Node.post", post):
            self.assertEqual(decide(self.client(None, None)), "fresh yes")

    def test_a_failed_node_gets_calls_when_the_other_fails(self):
        client = self.client(hang_up, yes())
        self.assertEqual(decide(client), "fresh yes")
        self.fakes[0].replies = [no()]
        self.fakes[1].replies = [hang_up]
        self.assertEqual(decide(client), "fresh no")

    def test_a_load_balancer_gets_a_second_attempt(self):
        client = self.client(None)
        self.fakes[0].replies = [(502, "Bad Gateway"), yes()]
        self.assertEqual(decide(client), "fresh yes")

    def test_useless_retries_have_a_budget(self):
        client = self.client(LACKS_DATA, LACKS_DATA)
        with mock.patch("time.monotonic", return_value=1000.0):
            for _ in range(150):
                self.assertRaises(tenantry.Unavailable, decide, client)
        self.assertAlmostEqual(len(self.fakes[1].requests), 100, delta=1)
        self.fakes[1].replies = [yes()]
        with mock.patch("time.monotonic", return_value=1001.0):
            self.assertEqual(decide(client), "fresh yes")
