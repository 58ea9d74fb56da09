"""A client must not feed a peak. The shared cases cover the budget for retries."""

from __future__ import annotations

import socket
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from fakes import Fake, hang_up, silence, wire, yes

import tenantry


def is_served(client: tenantry.Client) -> bool:
    try:
        return bool(client.authorize(1, "docs.write", "ann"))
    except tenantry.Unavailable:
        return False


# A busy machine must not look like a vanished node, or like the end of a peak.
@mock.patch("tenantry._node._SILENCE_SECONDS", 30)
@mock.patch("tenantry._node.OVERLOAD_SECONDS", 600)
@mock.patch("tenantry._overload._TURN_SECONDS", 600)
class PeakTests(unittest.TestCase):
    def client(self, *urls: str, timeout: float = 120) -> tenantry.Client:
        client = tenantry.Client(urls, timeout=timeout)
        self.addCleanup(client.close)
        return client

    def test_a_refusal_before_the_protocol_is_busy(self) -> None:
        fake = Fake(self, (503, {"error": "limit exceeded: active calls", "reason": "busy"}))
        client = self.client(fake.url)
        for _ in range(300):
            with self.assertRaises(tenantry.Unavailable) as raised:
                client.authorize(1, "docs.write", "ann")
            self.assertEqual(raised.exception.reason, "busy")
        self.assertLessEqual(len(fake.requests), 340)
        self.assertEqual(len(fake.ports), 1)

    def test_closed_connections_cause_no_storm_of_dials(self) -> None:
        fake = Fake(self, hang_up)
        client = self.client(fake.url)
        began = time.monotonic()
        self.assertFalse(any(is_served(client) for _ in range(300)))
        self.assertLessEqual(len(fake.requests), 22 + 20 * (time.monotonic() - began))

    def test_dials_that_hang_are_few(self) -> None:
        done = threading.Event()
        dials = []

        def hang(_: socket.socket, address: Any) -> None:
            dials.append(address)
            done.wait()
            raise ConnectionRefusedError

        client = self.client("http://127.0.0.1:1", timeout=1)
        with mock.patch("socket.socket.connect", hang), ThreadPoolExecutor(4) as threads:
            self.addCleanup(done.set)
            for _ in range(4):
                threads.submit(is_served, client)
            while len(dials) < 4:
                time.sleep(0.01)
            watchdog = threading.Timer(30, done.set)
            watchdog.start()
            self.assertFalse(is_served(client))
            count = len(dials)
            done.set()
            watchdog.cancel()
        self.assertEqual(count, 4)

    def test_an_open_connection_serves_while_dials_are_refused(self) -> None:
        refused = threading.Event()

        def after_a_refusal(handler: Any) -> None:
            refused.wait(60)
            handler.wfile.write(wire(*yes()))

        def refuse(*_: Any) -> None:
            refused.set()
            raise ConnectionRefusedError

        fake = Fake(self, yes(), after_a_refusal)
        client = self.client(fake.url)
        self.assertTrue(is_served(client))
        with (
            mock.patch("socket.socket.connect", refuse),
            mock.patch("tenantry._node._ALIVE_SECONDS", 600),
            ThreadPoolExecutor(8) as threads,
        ):
            self.assertTrue(all(threads.map(is_served, [client] * 50)))
        self.assertEqual(len(fake.requests), 51)

    def test_a_timeout_keeps_the_connections_that_get_answers(self) -> None:
        fake = Fake(self, silence, yes())
        client = self.client(fake.url, timeout=3)
        with ThreadPoolExecutor(1) as threads:
            slow = threads.submit(is_served, client)
            while not fake.requests:
                time.sleep(0.01)
            self.assertTrue(is_served(client))
            ports = set(fake.ports)
            slow.result()
        self.assertTrue(is_served(client))
        self.assertEqual(fake.ports, ports)

    def test_failover_needs_no_budget(self) -> None:
        cut_off, healthy = Fake(self, hang_up), Fake(self, yes())
        client = self.client(cut_off.url, healthy.url)
        with mock.patch("tenantry._overload.Budget.spend", return_value=False):
            self.assertTrue(is_served(client))
