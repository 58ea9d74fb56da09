import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from unittest import mock

import tenantry
from django.db import connection
from django.test import TestCase

from . import guard


class NodeTestCase(TestCase):
    """A TestCase with its own "tenantry dev", because each parallel worker has its own database."""

    @classmethod
    def setUpClass(cls) -> None:
        stack = ExitStack()
        cls.addClassCleanup(stack.close)
        proxy_port, url = stack.enter_context(run_node())
        connection.close()  # The next query connects through the proxy.
        stack.callback(connection.close)
        proxy = {"HOST": "127.0.0.1", "PORT": proxy_port}
        stack.enter_context(mock.patch.dict(connection.settings_dict, proxy))
        client = tenantry.Client(url)
        stack.callback(client.close)
        stack.enter_context(mock.patch.object(guard, "client", client))
        super().setUpClass()


@contextmanager
def run_node() -> Iterator[tuple[str, str]]:
    """Run a node on the database of this process. Yield the port of its proxy, and its URL."""
    database = connection.settings_dict
    env = dict(os.environ, PGDATABASE=database["NAME"], TENANTRY_TELEMETRY_LOG_LEVEL="warn")
    for key in ("HOST", "PORT", "USER", "PASSWORD"):
        if database[key]:
            env[f"PG{key}"] = str(database[key])
    for key in ("RPC", "ADMIN", "RESP"):
        env[f"TENANTRY_LISTEN_{key}"] = ":0"  # The system chooses, so workers never collide.
    command = "tenantry dev tenantry.yaml --database postgres:// --database-proxy 127.0.0.1:0"
    process = subprocess.Popen(command.split(), env=env, stderr=subprocess.PIPE, text=True)

    def abort(*_: object) -> None:  # After a failure, Django may end a worker without its cleanups.
        process.kill()
        os._exit(1)

    previous = signal.signal(signal.SIGTERM, abort)
    try:
        yield read_addresses(process)
    finally:
        process.kill()
        sys.stderr.write(process.communicate()[1])
        signal.signal(signal.SIGTERM, previous)


def read_addresses(process: subprocess.Popen[str]) -> tuple[str, str]:
    output = ""
    for line in process.stderr or ():
        output += line
        found = re.search(r"database proxy +\S+:(\d+)\n.*--server (\S+)\n\n", output, re.DOTALL)
        if found:
            return found[1], found[2]
    raise RuntimeError(f"tenantry dev did not start:\n{output}")
