"""A server that answers as a test tells it to, for the faults that real nodes rarely show."""

import base64
import json
import socket
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import BaseRequestHandler, ThreadingTCPServer


def answer(state="FRESH", **fields):
    return 200, {"freshness": {"state": state, "current": True}, "rules": 3, **fields}


def yes(state="FRESH"):
    return answer(state, allowed=True)


def no(state="FRESH"):
    return answer(state, reasons=["user_unknown: no such user"])


def batch(state, *allowed):
    """Answer for the operations "0", "1", and so on."""
    results = [{"operation": str(i), "allowed": one} for i, one in enumerate(allowed)]
    return answer(state, results=results)


def value(state, text):
    return answer(state, value=base64.b64encode(text.encode()).decode())


def failure(code, reason, details=None):
    info = b"\n" + bytes([len(reason)]) + reason.encode() + b"\x12\x08tenantry"
    encoded = [
        {"type": name, "value": base64.b64encode(data).decode().rstrip("=")}
        for name, data in {**(details or {}), "google.rpc.ErrorInfo": info}.items()
    ]
    return 503, {"code": code, "message": reason, "details": encoded}


def wire(status, document):
    body = json.dumps(document).encode()
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


def silence(handler):
    """Answer nothing, until the client leaves."""
    handler.rfile.read(1)
    handler.close_connection = True


def hang_up(handler):
    handler.close_connection = True


class Fake(ThreadingHTTPServer):
    """Sends its replies in turn, and repeats the last. Each is a response, bytes, or a function."""

    request_queue_size = 128

    def __init__(self, test, *replies, tls=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls:
            self.socket = tls.wrap_socket(
                self.socket, server_side=True, do_handshake_on_connect=False
            )
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.replies = list(replies)
        self.requests = []
        self.ports = set()
        threading.Thread(target=self.serve_forever, args=(0.005,), daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        with suppress(OSError):
            super().handle()

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append(json.loads(body))
        self.server.ports.add(self.client_address[1])
        replies = self.server.replies
        reply = replies.pop(0) if len(replies) > 1 else replies[0]
        if callable(reply):
            reply(self)
        else:
            self.wfile.write(reply if isinstance(reply, bytes) else wire(*reply))


class Balancer(ThreadingTCPServer):
    """Picks a backend for each connection, as a Service of Kubernetes does."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, test, backend):
        super().__init__(("127.0.0.1", 0), _Relay)
        self.url = f"{backend.url.rpartition(':')[0]}:{self.server_address[1]}"
        self.backend = backend
        self.vanished = set()
        threading.Thread(target=self.serve_forever, args=(0.005,), daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

    def replace(self, backend):
        """Let the connections of the present backend go silent, and give new ones to another."""
        self.vanished.add(self.backend)
        self.backend = backend


class _Relay(BaseRequestHandler):
    def handle(self):
        backend = self.server.backend
        with socket.create_connection(backend.server_address) as inner:
            answers = threading.Thread(
                target=self.copy, args=(backend, inner, self.request), daemon=True
            )
            answers.start()
            self.copy(backend, self.request, inner)
            answers.join()

    def copy(self, backend, source, target):
        with suppress(OSError):
            while data := source.recv(1 << 16):
                if backend not in self.server.vanished:
                    target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_WR)
