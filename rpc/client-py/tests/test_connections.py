"""Deadlines, late replies, and servers that are no nodes."""

import multiprocessing
import os
import random
import signal
import socket
import threading
import time
import unittest
from functools import partial
from unittest import mock

from fakes import Fake, failure, hang_up, no, silence, wire, yes

import tenantry


class ConnectionTests(unittest.TestCase):
    def client(self, nodes, timeout=60):
        # A busy machine must not look like a vanished node.
        with mock.patch("tenantry._node._SILENCE_SECONDS", 30):
            client = tenantry.Client(nodes, timeout=timeout)
        self.addCleanup(client.close)
        return client

    def assert_unavailable(self, client, text="did not answer in time"):
        with self.assertRaisesRegex(tenantry.Unavailable, text):
            client.authorize(1, "docs.write", "ann")

    def test_the_deadline_covers_a_dripping_response(self):
        # Each byte comes in time. Without one deadline for all, the call would get a yes.
        response = wire(*yes())
        for start in (0, response.index(b"{")):

            def drip(handler, start=start):
                handler.wfile.write(response[:start])
                for byte in response[start:]:
                    time.sleep(0.1)
                    handler.wfile.write(bytes([byte]))

            with self.subTest(start=start):
                self.assert_unavailable(self.client(Fake(self, drip).url, 0.3))

    def test_the_deadline_covers_all_nodes(self):
        def late(handler):
            time.sleep(0.4)
            handler.wfile.write(wire(*yes()))

        fakes = [Fake(self, silence), Fake(self, late)]
        self.assert_unavailable(self.client([fake.url for fake in fakes], 0.5))

    def test_the_deadline_covers_tls(self):
        with socket.create_server(("127.0.0.1", 0)) as mute:
            self.assert_unavailable(self.client(f"https://127.0.0.1:{mute.getsockname()[1]}", 0.3))

    def test_the_deadline_covers_dns_with_one_thread(self):
        done = threading.Event()
        self.addCleanup(done.set)

        def hang(host, port, family, kind, protocol, flags):
            if not flags:
                done.wait()
            raise socket.gaierror("no such name")

        client = self.client("http://localhost:1", 0.3)
        with mock.patch("socket.getaddrinfo", hang):
            for _ in range(3):
                self.assert_unavailable(client, "DNS: timed out")
        self.assertEqual([t.name for t in threading.enumerate()].count("tenantry-dns"), 1)

    def test_each_address_of_a_name_gets_its_turn(self):
        fakes = [Fake(self, hang_up), Fake(self, yes())]
        addresses = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", f.server_address) for f in fakes]
        with mock.patch("socket.getaddrinfo", return_value=addresses):
            self.assertTrue(self.client("http://localhost").authorize(1, "docs.write", "ann"))

    def test_an_interrupted_call_leaves_no_reply_behind(self):
        def late(handler):
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            handler.rfile.read(1)  # The next question, or the end of the connection.
            handler.wfile.write(wire(*yes()))

        previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGUSR1, previous)
        client = self.client(Fake(self, late, no()).url, 10)
        self.assertRaises(KeyboardInterrupt, client.authorize, 1, "docs.write", "ann")
        self.assertFalse(client.authorize(1, "docs.write", "stranger"))

    def test_an_unasked_reply_answers_no_question(self):
        answered = threading.Event()
        repeated = threading.Event()

        def twice(handler):
            handler.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            handler.wfile.write(wire(*yes()))
            answered.wait()
            handler.wfile.write(wire(*yes()))
            repeated.set()

        client = self.client(Fake(self, twice, no()).url)
        self.assertTrue(client.authorize(1, "docs.write", "ann"))
        answered.set()
        repeated.wait()
        self.assertFalse(client.authorize(1, "docs.write", "stranger"))

    def test_calls_share_a_connection(self):
        fake = Fake(self, yes())
        client = self.client(fake.url)
        for _ in range(3):
            client.authorize(1, "docs.write", "ann")
        self.assertEqual(len(fake.ports), 1)

    def test_a_child_process_leaves_the_connection_to_its_parent(self):
        fake = Fake(self, yes())
        ask = partial(self.client(fake.url).authorize, 1, "docs.write", "ann")
        ask()
        child = multiprocessing.get_context("fork").Process(target=ask)
        child.start()
        child.join()
        self.assertEqual((child.exitcode, len(fake.ports)), (0, 2))
        ask()
        self.assertEqual(len(fake.ports), 2)

    def test_a_closed_connection_is_no_fault_of_the_node(self):
        other = Fake(self, no())
        client = self.client([Fake(self, yes(), hang_up, yes()).url, other.url])
        with mock.patch("tenantry._retry._PATIENCE", 30):
            for _ in range(2):
                self.assertTrue(client.authorize(1, "docs.write", "ann"))

    def test_it_ignores_proxies_of_the_environment(self):
        proxy = Fake(self, no())
        variables = {"http_proxy": proxy.url, "all_proxy": proxy.url, "no_proxy": ""}
        with mock.patch.dict(os.environ, variables):
            self.assertTrue(self.client(Fake(self, yes()).url).authorize(1, "docs.write", "ann"))

    def test_other_servers_give_no_answer(self):
        for reply in (
            b"-ERR unknown command\r\n",
            b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>",
            b"HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n" + b"[" * 99999,
            (200, {"allowed": True}),
            (200, []),
            (302, yes()[1]),
            (401, {"code": "unauthenticated"}),
        ):
            with self.subTest(repr(reply)[:60]):
                self.assert_unavailable(self.client(Fake(self, reply).url), "like a node.*rpc port")

    def test_a_response_has_a_limit(self):
        with mock.patch("tenantry._node._MAX_RESPONSE_BYTES", 10):
            self.assert_unavailable(self.client(Fake(self, yes()).url), "too large")

    def test_a_damaged_response_allows_nothing(self):
        rng = random.Random(1)
        damaged = bytearray()

        def send(handler):
            handler.wfile.write(bytes(damaged))
            handler.close_connection = True

        client = self.client(Fake(self, send).url)
        for _ in range(200):
            damaged[:] = wire(*rng.choice([no(), yes("STALE"), failure("unavailable", "open")]))
            at = rng.randrange(len(damaged))
            damaged[at : at + rng.randrange(4)] = rng.randbytes(rng.randrange(3))
            try:
                decision = client.authorize(1, "docs.write", "ann")
            except tenantry.Unavailable:
                decision = False
            self.assertFalse(decision, damaged)
