"""The settings of TLS."""

from __future__ import annotations

import os
import socket
import ssl

from ._errors import InvalidArgument

# Trusts an authority that is not a root, as Go and curl do. Python 3.9 lacks the name of this flag.
_VERIFY_X509_PARTIAL_CHAIN = 0x80000


class TLS:
    """Secures connections. A race between threads only reads the files twice."""

    def __init__(
        self,
        ca: str | os.PathLike[str] | None,
        cert: str | os.PathLike[str] | None,
        key: str | os.PathLike[str] | None,
    ) -> None:
        if key and not cert:
            raise InvalidArgument("key: needs cert")
        self._ca = ca
        self._cert = cert
        self._key = key
        self._context = self._new_context()
        self._context_class = ssl.SSLContext

    def wrap(self, sock: socket.socket, host: str) -> socket.socket:
        # gevent and eventlet may replace the class later. The sockets of the old one would block.
        if self._context_class is not ssl.SSLContext:
            self._context = self._new_context()
            self._context_class = ssl.SSLContext
        # A final dot is only for DNS. Certificates lack it, and nodes refuse it in a handshake.
        return self._context.wrap_socket(sock, server_hostname=host.removesuffix("."))

    def _new_context(self) -> ssl.SSLContext:
        # This verifies the chain and the host name. From Python 3.13 on, create_default_context
        # also refuses an authority without keyUsage, which nodes and the other libraries accept.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.verify_flags |= _VERIFY_X509_PARTIAL_CHAIN
        try:
            if self._ca:
                context.load_verify_locations(self._ca)
            else:
                context.load_default_certs()
        except (OSError, TypeError) as error:
            raise InvalidArgument(f"ca: must be the path of a PEM file ({error})") from error
        try:
            if self._cert:
                # With a password, it never prompts.
                context.load_cert_chain(self._cert, self._key or None, password="")
        except (OSError, TypeError) as error:
            raise InvalidArgument(f"cert, key: must be the paths of PEM files ({error})") from error
        return context
