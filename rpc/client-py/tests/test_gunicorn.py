"""gevent patches the standard library in each worker, after a preloaded application's imports."""

import http.client
import importlib.util
import os
import socket
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from certificates import Certificates
from fakes import Fake, wire, yes
from nodes import PATIENT

CALLS = 4


class GeventTests(unittest.TestCase):
    def setUp(self):
        if not all(map(importlib.util.find_spec, ("gunicorn", "gevent"))):
            if sys.executable == "/usr/bin/python3":
                self.fail("install python3-gunicorn and python3-gevent")
            print(f"\nskipped: {sys.executable} lacks gunicorn or gevent", file=sys.stderr)
            self.skipTest("needs gunicorn and gevent")

    def test_a_preloaded_application(self):
        certificates = Certificates(self.addCleanup)
        for host in ("127.0.0.1", "localhost"):
            plain = Fake(self, yes())
            secure = Fake(self, yes(), tls=certificates.server)
            port = self.start_gunicorn(
                PLAIN_URL=plain.url.replace("127.0.0.1", host),
                TLS_URL=secure.url.replace("127.0.0.1", host),
                CA=str(certificates.path("root")),
            )
            for path, node in (("/plain", plain), ("/tls", secure)):
                with self.subTest(host=host, path=path):
                    self.check_calls(port, path, node)

    def check_calls(self, port, path, node):
        def get(_=None):
            with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENT)) as web:
                web.request("GET", path)
                return web.getresponse().read().decode()

        self.assertEqual(get(), "True")

        # The only worker has all calls in flight at once, unless one call blocks the others.
        all_asked = threading.Barrier(CALLS)

        def together(handler):
            all_asked.wait(PATIENT)
            handler.wfile.write(wire(*yes()))

        node.replies = [together] * CALLS + [yes()]
        with ThreadPoolExecutor(CALLS) as pool:
            self.assertEqual(list(pool.map(get, range(CALLS))), ["True"] * CALLS)

    def start_gunicorn(self, **variables):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            options = f"--worker-class gevent --preload --bind fd://{listener.fileno()}"
            options += " --graceful-timeout 1 --log-level error"
            command = [sys.executable, "-B", "-W", "ignore", "-m", "gunicorn", *options.split()]
            process = subprocess.Popen(
                [*command, "--pythonpath", Path(__file__).parent, "application"],
                env=os.environ | variables,
                pass_fds=[listener.fileno()],
            )
            self.addCleanup(process.wait)
            self.addCleanup(process.terminate)
            return listener.getsockname()[1]
