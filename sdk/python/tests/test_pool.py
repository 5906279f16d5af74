"""Connections that have silently died. The conformance suite has whole calls."""

import contextlib
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from switchyard_sdk._config import Address
from switchyard_sdk._transport import _pool


class Server:
    """It answers each byte with the number of its connection, unless that is among `silent` or `refusing`."""

    def __init__(self, listener):
        self.pool = _pool.Pool(Address(*listener.getsockname(), False, ""), None)
        self.requests, self.silent, self.refusing = [], set(), set()
        self.before_answer = lambda number: None
        threading.Thread(target=self.accept, args=[listener], daemon=True).start()

    def accept(self, listener):
        with contextlib.suppress(OSError):
            for number in range(100):
                threading.Thread(target=self.serve, args=[listener.accept()[0], number], daemon=True).start()

    def serve(self, peer, number):
        with peer, contextlib.suppress(OSError):
            while peer.recv(1):
                self.requests.append(number)
                self.before_answer(number)
                if number not in self.silent:
                    status = 503 if number in self.refusing else 200
                    peer.sendall(b"HTTP/1.1 %d X\r\nContent-Length: 2\r\n\r\n%2d" % (status, number))

    def ask(self, backup=None, ping=b""):
        return int(self.pool.exchange(b"?", 120, None, backup, ping).body)


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setattr(_pool, "_BACKUP_SECONDS", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as listener, contextlib.closing((server := Server(listener)).pool):
        yield server


def test_a_pool_of_dead_connections_costs_one_try(server):
    together = threading.Barrier(5)
    server.before_answer = lambda _: together.wait()
    with ThreadPoolExecutor(5) as threads:
        server.silent = set(threads.map(server.ask, [None] * 5))
    server.before_answer = lambda _: None
    assert server.ask(lambda: True) >= 5
    assert server.ask(lambda: True) >= 5
    assert sum(number < 5 for number in server.requests) == 6


def test_a_refused_backup_does_not_end_the_first_request(server):
    server.refusing = set(range(1, 100))
    second_backup = threading.Event()
    server.before_answer = lambda number: second_backup.set() if number == 2 else number or second_backup.wait()
    assert server.ask(lambda: True) == 0


def test_a_backup_waits_for_the_retry_budget(server):
    asked = threading.Event()
    server.before_answer = lambda _: asked.wait()
    assert server.ask(lambda: asked.set() or False) == 0
    assert server.requests == [0]


def test_a_request_without_a_backup_is_not_sent_on_a_dead_connection(server):
    server.silent = {server.ask()}
    assert server.ask(ping=b"?") == 1
    assert server.requests.count(1) == 1


def test_a_connection_that_answers_its_ping_is_used_again(server, monkeypatch):
    for name in "_FRESH_SECONDS", "_PING_SECONDS":
        monkeypatch.setattr(_pool, name, 120)
    server.refusing = {0}
    assert [server.ask(ping=b"?"), server.ask(ping=b"?")] == [0, 0]
    assert server.requests == [0, 0, 0]
