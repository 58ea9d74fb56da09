"""One address with several nodes behind it, such as a Service of Kubernetes."""

import math
import socket
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from certificates import Certificates
from fakes import Balancer, Fake, hang_up, no, silence, wire, yes
from nodes import PATIENT

import tenantry


def ask(client):
    return client.authorize(1, "docs.write", "ann").allowed


class PlainTests(unittest.TestCase):
    tls = None
    ca = None

    def node(self, *replies):
        return Fake(self, *replies, tls=self.tls)

    def client(self, server, timeout=10, silence=0.1):
        # The timeout is long, for busy machines. A short silence keeps the tests fast.
        with mock.patch("tenantry._node._SILENCE_SECONDS", silence, create=True):
            client = tenantry.Client(server.url, ca=self.ca, timeout=timeout)
        self.addCleanup(client.close)
        return client

    def client_with_idle_connections(self, count):
        """Return a client and its balancer, whose first node has all connections."""
        all_asked = threading.Barrier(count)

        def together(handler):
            all_asked.wait(PATIENT)
            handler.wfile.write(wire(*no()))

        balancer = Balancer(self, self.node(together))
        client = self.client(balancer)
        with ThreadPoolExecutor(count) as pool:
            list(pool.map(ask, [client] * count))
        return client, balancer

    def test_a_vanished_node_fails_no_call_of_many_threads(self):
        client, balancer = self.client_with_idle_connections(8)
        balancer.replace(self.node(yes()))
        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(list(pool.map(ask, [client] * 24)), [True] * 24)

    def test_a_vanished_node_delays_only_one_call_of_a_thread(self):
        client, balancer = self.client_with_idle_connections(4)
        balancer.replace(self.node(yes()))
        self.assertTrue(ask(client))
        self.assertEqual(len(client._router.nodes[0]._idle), 1)

    def test_a_short_timeout_has_time_for_a_new_connection(self):
        balancer = Balancer(self, self.node(no()))
        client = self.client(balancer, timeout=4, silence=PATIENT)
        ask(client)
        balancer.replace(self.node(yes()))
        self.assertTrue(ask(client))

    def test_the_next_node_may_be_slow(self):
        def slow(handler):
            time.sleep(0.5)
            handler.wfile.write(wire(*yes()))

        client, balancer = self.client_with_idle_connections(1)
        balancer.replace(self.node(slow))
        self.assertTrue(ask(client))
        self.assertEqual(len(balancer.backend.requests), 1)

    def test_a_repeat_that_fails_is_repeated(self):
        client, balancer = self.client_with_idle_connections(1)
        balancer.replace(self.node(hang_up, yes()))
        self.assertTrue(ask(client))

    def test_a_slow_answer_counts_whatever_its_repeat_meets(self):
        for fate in (silence, hang_up):
            with self.subTest(fate.__name__):
                self.check_slow_answer(fate)

    def check_slow_answer(self, fate):
        repeated = threading.Event()

        def slow(handler):
            repeated.wait(PATIENT)
            time.sleep(0.05)
            handler.wfile.write(wire(*yes()))

        def repeat(handler):
            repeated.set()
            fate(handler)

        first = self.node(no())
        balancer = Balancer(self, first)
        client = self.client(balancer)
        ask(client)
        first.replies = [slow, no()]
        balancer.backend = self.node(repeat)
        self.assertTrue(ask(client))
        balancer.backend = self.node(silence)
        self.assertFalse(ask(client))
        self.assertEqual(len(first.ports), 1)

    def test_a_slow_answer_counts_if_the_node_refuses_connections(self):
        def slow(handler):
            handler.server.shutdown()
            handler.server.socket.close()
            time.sleep(0.3)
            handler.wfile.write(wire(*yes()))

        client = self.client(self.node(no(), slow))
        ask(client)
        self.assertTrue(ask(client))

    def test_the_timeout_covers_both_connections(self):
        node = self.node(no(), silence)
        client = self.client(node)
        ask(client)
        client._timeout = 0.4
        self.assertRaisesRegex(tenantry.Unavailable, "did not answer in time", ask, client)

    def test_a_new_connection_may_go_to_the_vanished_node(self):
        # Linux drops the packets for a listener whose queue is full.
        full = socket.create_server(("127.0.0.1", 0), backlog=0)
        self.addCleanup(full.close)
        self.addCleanup(socket.create_connection(full.getsockname()).close)
        picks = [full.getsockname()]
        connect = socket.socket.connect

        def pick(sock, address):
            connect(sock, picks.pop() if picks else address)

        client = self.client(self.node(yes()))
        hasty = mock.patch("tenantry._node._REDIAL_SECONDS", 0.1, create=True)
        with hasty, mock.patch("socket.socket.connect", pick):
            self.assertTrue(ask(client))

    def test_an_answer_may_end_its_connection(self):
        # The node leaves the connection open, so that it would see another request.
        closing = wire(*yes()).replace(b"\r\n", b"\r\nConnection: close\r\n", 1)
        node = self.node(yes(), closing, closing, yes())
        client = self.client(node, timeout=PATIENT, silence=PATIENT)
        connections = []
        for _ in range(5):
            self.assertTrue(ask(client))
            connections.append(len(node.ports))
            self.assertEqual(client._router.nodes[0].failed_at, -math.inf)
        self.assertEqual(connections, [1, 1, 2, 3, 3])
        self.assertEqual(len(node.requests), 5)
        self.assertEqual(client._router.nodes[0]._failures, 0)


class TLSTests(PlainTests):
    @classmethod
    def setUpClass(cls):
        certificates = Certificates(cls.addClassCleanup)
        cls.tls = certificates.server
        cls.ca = certificates.path("root")
