"""Which certificates the client accepts."""

import socket
import unittest
from unittest import mock

from certificates import Certificates
from fakes import Fake, yes
from nodes import PATIENT

import tenantry


class CertificateTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.certificates = Certificates(cls.addClassCleanup)

    def ask(self, host, authority):
        fake = Fake(self, yes(), tls=self.certificates.server)
        addresses = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", fake.server_address)]
        ca = self.certificates.path(authority)
        client = tenantry.Client(f"https://{host}", ca=ca, timeout=PATIENT)
        with client, mock.patch("socket.getaddrinfo", return_value=addresses) as lookup:
            decision = client.authorize(1, "docs.write", "ann")
        self.assertIn(lookup.call_args.args[0], (host, host.encode()))  # DNS needs the dot.
        return decision

    def test_the_authority_may_be_an_intermediate_one(self):
        for authority in ("root", "intermediate"):
            with self.subTest(authority):
                self.assertTrue(self.ask("node.test", authority))

    def test_the_name_may_end_with_a_dot(self):
        self.assertTrue(self.ask("node.test.", "root"))

    def test_other_authorities_are_refused(self):
        for authority in ("foreign", "sibling"):
            with self.subTest(authority), self.assertRaisesRegex(tenantry.Unavailable, "verify"):
                self.ask("node.test", authority)

    def test_other_names_are_refused(self):
        for host in ("other.test", "other.test.", "node.test.other.", "127.0.0.2"):
            with self.subTest(host), self.assertRaisesRegex(tenantry.Unavailable, "mismatch"):
                self.ask(host, "intermediate")
