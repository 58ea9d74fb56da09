"""Real nodes stop, die, freeze, and lose their database."""

import base64
import os
import ssl
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from nodes import PATIENT, Node, Site, free_port, run

import tenantry

# Nodes that restart have the setup of docs/security.md.
FOR_CLIENTS = """
tls: {cert: node.pem, key: node.key}
auth: {mode: tokens, tokens_file: tokens.yaml}
"""
CLUSTER = """
redis: {addresses: ["127.0.0.1:%d"]}
cluster:
  join: %s
  tls: {cert: node.pem, key: node.key, ca: ca.pem}
  secret_keys: ["%s"]
  peer_secret: "%s"
"""


def new_secret() -> str:
    return base64.b64encode(os.urandom(32)).decode()


class FaultTests(unittest.TestCase):
    def test_replicas(self):
        site = Site(self.addCleanup)
        nodes = [Node(site, "https"), Node(site, "https")]
        self.check_faults(site, "redis: {mode: none}\n", nodes)

    def test_a_cluster(self):
        site = Site(self.addCleanup)
        redis = free_port()
        site.spawn("redis-server", "--bind", "127.0.0.1", "--port", str(redis), "--save", "")
        gossip = [f"127.0.0.1:{free_port()}" for _ in range(2)]
        nodes = [Node(site, "https", TENANTRY_LISTEN_GOSSIP=address) for address in gossip]
        self.check_faults(site, CLUSTER % (redis, gossip, new_secret(), new_secret()), nodes)

    def test_an_outage_of_the_database(self):
        site = Site(self.addCleanup)
        site.migrate("redis: {mode: none}\n")
        node = Node(site)
        node.start()
        client = tenantry.Client(node.url, timeout=PATIENT)
        self.addCleanup(client.close)
        self.assertTrue(client.authorize(1, "docs.write", "ann"))

        run("dropdb", "--force", site.database)
        with self.assertRaisesRegex(tenantry.Unavailable, "rests on stale values"):
            deadline = time.monotonic() + PATIENT
            while client.authorize(1, "docs.write", "ann") and time.monotonic() < deadline:
                time.sleep(0.1)
        self.assertEqual(client.get(1, "user-status", "ann").freshness, "stale")
        self.assertTrue(client.authorize(1, "docs.write", "ann", accept_stale=3600))
        self.assertRaises(tenantry.Unavailable, client.authorize, 2, "docs.write", "ann")

    def check_faults(self, site, settings, nodes):
        access = {"token": site.create_secrets(), "ca": site.folder / "ca.pem"}
        site.migrate(FOR_CLIENTS + settings)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(access["ca"])
        for node in nodes:
            node.start(context)
        for fault in (Node.stop, Node.kill, Node.freeze):
            with self.subTest(fault.__name__):
                self.check_fault(nodes, fault, access)
            if fault is not Node.freeze:
                nodes[0].start(context)
            nodes.reverse()  # The restarted node must answer next.

    def check_fault(self, nodes, fault, access):
        """Let the fault strike the node that the callers use."""
        done = threading.Event()
        counts = [0] * 3

        def call(index):
            while not done.wait(0.02):
                self.assertTrue(client.authorize(1, "docs.write", "ann", current=index == 0))
                self.assertFalse(client.authorize(1, "docs.write", "stranger"))
                counts[index] += 1

        def wait_for_calls(more):
            goal = max(counts) + more
            while min(counts) < goal and not any(caller.done() for caller in callers):
                time.sleep(0.02)

        client = tenantry.Client([node.url for node in nodes], timeout=PATIENT, **access)
        with client, ThreadPoolExecutor(len(counts)) as pool:
            callers = [pool.submit(call, index) for index in range(len(counts))]
            try:
                wait_for_calls(3)
                fault(nodes[0])
                wait_for_calls(10)
            finally:
                done.set()
            for caller in callers:
                caller.result()
