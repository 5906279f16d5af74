"""Calls just after their connection has silently died."""

import contextlib
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from switchyard_sdk import Settings
from switchyard_sdk._transport._http import Transport


@pytest.mark.parametrize(
    ("path", "size", "most"), [("/tasks:add", 100_000, 1), ("/tasks/1:cancel", 2, 2), ("/q:purge", 2, 1)]
)
def test_a_call_gets_past_a_connection_that_has_just_died(path, size, most):
    received = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        dead = False

        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            received.append(self.path)
            if not self.dead:
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
            self.dead = True

        def do_GET(self):
            self.do_POST()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        settings = Settings(address=f"127.0.0.1:{server.server_port}", request_timeout=30).completed({})
        with contextlib.closing(Transport(settings)) as transport:
            transport.request("POST", "/first")
            assert transport.request("POST", path, b"x" * size, once=True) == b"{}"
        server.shutdown()
    assert 1 <= received.count(path) <= most
