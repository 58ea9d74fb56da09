"""Real nodes with their default settings. The PG variables name a server for their databases."""

import os
import random
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request
import uuid
from pathlib import Path

BINARY = os.environ["NODE_BINARY"]
# No test judges the speed of the machine.
PATIENT = 60

FILE = """
origin: {postgres: {url: "postgres:///%s"}}
kinds:
  preset: postgres
  overrides:
    role: {items: {editor: {permissions: ["docs.*"]}}}
    user-status:
      postgres:
        query: select m.org as tenant, m.user_id as key, 'active' as status, array[m.role] as roles
          from members m
"""

_taken = set()


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENT, **options)
    if done.returncode != 0:
        raise AssertionError(f"{command}: {done.stdout}{done.stderr}")
    return done.stdout


def free_port(*offsets):
    """Return a port below those that the system hands out. The ports at offsets are free too."""
    while True:
        port = random.randrange(10000, 30000)
        ports = {port, *(port + offset for offset in offsets)}
        if not ports & _taken and all(map(_is_free, ports)):
            _taken.update(ports)
            return port


def _is_free(port):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


class Site:
    """A folder and the processes in it. Cleanup is addCleanup or addClassCleanup of a test."""

    def __init__(self, cleanup):
        folder = tempfile.TemporaryDirectory()
        cleanup(folder.cleanup)
        self.cleanup = cleanup
        self.folder = Path(folder.name)
        self.database = "test_" + uuid.uuid4().hex

    def spawn(self, *command, **variables):
        with open(self.folder / "log", "a") as log:
            env = os.environ | variables
            process = subprocess.Popen(command, cwd=self.folder, env=env, stdout=log, stderr=log)
        self.cleanup(process.wait)
        self.cleanup(process.kill)
        return process

    def sql(self, statement):
        run("psql", "-X", "-v", "ON_ERROR_STOP=1", "-c", statement, self.database)

    def create_secrets(self) -> str:
        """Write ca.pem, node.pem, node.key, and tokens.yaml. Return a token for tenant 1."""
        issue = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        # The authority lacks keyUsage, as those of many clusters do.
        run(*f"{issue} -subj /CN=ca -keyout ca.key -out ca.pem".split(), cwd=self.folder)
        leaf = (
            f"{issue} -subj /CN=node -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key "
            "-addext basicConstraints=critical,CA:FALSE "
            "-addext subjectAltName=IP:127.0.0.1,DNS:tenantry-node"
        )
        run(*leaf.split(), cwd=self.folder)
        new_token = "token new --name app --tenants 1 --file tokens.yaml"
        return run(BINARY, *new_token.split(), cwd=self.folder)

    def migrate(self, settings):
        """Write the file of the nodes, and create a database in which Ann edits for tenant 1."""
        (self.folder / "tenantry.yaml").write_text(FILE % self.database + settings)
        run("createdb", self.database)
        self.sql("create table members (org text, user_id text, role text, unique (org, user_id))")
        self.sql("insert into members values (1, 'ann', 'editor')")
        run(BINARY, "postgres", "apply", "tenantry.yaml", "--write", cwd=self.folder)

    def wait_for(self, url, context=None):
        https = urllib.request.HTTPSHandler(context=context)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        deadline = time.monotonic() + PATIENT
        while time.monotonic() < deadline:
            try:
                opener.open(url + "/readyz", timeout=PATIENT).close()
                return
            except OSError:
                time.sleep(0.05)
        raise AssertionError(f"{url} is not ready:\n{(self.folder / 'log').read_text()}")


class Node:
    def __init__(self, site, scheme="http", **variables):
        self.site = site
        self.port = free_port()
        self.url = f"{scheme}://127.0.0.1:{self.port}"
        self.variables = {
            "TENANTRY_NODE_NAME": f"node-{self.port}",
            "TENANTRY_LISTEN_RPC": f"127.0.0.1:{self.port}",
            "TENANTRY_LISTEN_ADMIN": f"127.0.0.1:{free_port()}",
            **variables,
        }

    def start(self, context=None):
        command = (BINARY, "serve", "--config", "tenantry.yaml")
        self.process = self.site.spawn(*command, **self.variables)
        self.site.wait_for(self.url, context)

    def stop(self):
        self.process.terminate()
        self.process.wait(PATIENT)

    def kill(self):
        self.process.kill()
        self.process.wait(PATIENT)

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
