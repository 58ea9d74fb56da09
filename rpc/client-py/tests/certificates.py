"""A root authority, an intermediate one that issues a node's certificate, and strangers."""

import ssl
import tempfile
from pathlib import Path

from nodes import run


class Certificates:
    """Writes NAME.pem for each. Cleanup is addCleanup or addClassCleanup of a test."""

    def __init__(self, cleanup):
        folder = tempfile.TemporaryDirectory()
        cleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self._issue("root")
        self._issue("foreign")
        self._issue("intermediate", "-CA root.pem -CAkey root.key")
        self._issue("sibling", "-CA root.pem -CAkey root.key")
        self._issue(
            "node",
            "-CA intermediate.pem -CAkey intermediate.key "
            "-addext basicConstraints=critical,CA:FALSE "
            "-addext subjectAltName=IP:127.0.0.1,DNS:localhost,DNS:node.test",
        )
        chain = self.folder / "chain.pem"
        chain.write_text(self.path("node").read_text() + self.path("intermediate").read_text())
        self.server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.server.load_cert_chain(chain, self.folder / "node.key")

    def path(self, name):
        return self.folder / f"{name}.pem"

    def _issue(self, name, options=""):
        command = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
            f"-subj /CN={name} -keyout {name}.key -out {name}.pem {options}"
        )
        run(*command.split(), cwd=self.folder)
