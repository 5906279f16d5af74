"""The answers that proxies give. The server's own are in all other tests."""

import contextlib
import random
import socket

import pytest

from switchyard_sdk._config import Address
from switchyard_sdk._transport._connection import Connection

OK = b"HTTP/1.1 200 OK\r\n"
SIZED = OK + b"content-LENGTH: 5\r\n\r\nhello"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n2;x=y\r\nhe\r\n3\r\nllo\r\n0\r\nTrailer: 1\r\n\r\n"


@pytest.fixture
def receive():
    def receive(answers, count=1):
        with contextlib.closing(Connection(Address(*server.getsockname(), False, ""), None, 60)) as connection:
            with server.accept()[0] as peer:
                peer.sendall(answers)
            return [connection.receive() for _ in range(count)]

    with socket.create_server(("127.0.0.1", 0)) as server:
        yield receive


@pytest.mark.parametrize("answer", [SIZED, CHUNKED, b"HTTP/1.1 100 Continue\r\n\r\n" + SIZED])
def test_an_answer_is_read_to_its_end_and_no_further(receive, answer):
    assert [(r.status, r.body, r.reusable) for r in receive(answer * 2, 2)] == [(200, b"hello", True)] * 2


@pytest.mark.parametrize(
    "answer", [OK + b"\r\nhello", SIZED.replace(b"1.1", b"1.0"), SIZED.replace(OK, OK + b"Connection: Close\r\n")]
)
def test_a_connection_that_ends_is_not_reused(receive, answer):
    assert [(r.body, r.reusable) for r in receive(answer)] == [(b"hello", False)]


@pytest.mark.parametrize("answer", [SIZED, CHUNKED])
def test_an_answer_that_is_cut_off_is_an_error(receive, answer):
    for length in range(len(answer)):
        with pytest.raises(ConnectionError):
            receive(answer[:length])


@pytest.mark.parametrize(
    "answer",
    [
        b"-ERR unknown\r\n",
        SIZED.replace(b"5", b"-5"),
        SIZED.replace(b"5", b"9" * 20),
        OK + b"a: b\r\n" * 500,
        b"x" * 20_000,
    ],
    ids=range(5),
)
def test_what_is_not_http_is_refused(receive, answer):
    with pytest.raises(ConnectionError, match="not HTTP"):
        receive(answer)


def test_damage_gives_a_response_or_a_connection_error(receive):
    rng, outcomes = random.Random(1), set()
    for _ in range(500):
        answer = bytearray(rng.choice([SIZED, CHUNKED]))
        answer[rng.randrange(len(answer))] = rng.choice(b"\0\n -:9f\xff")
        try:
            outcomes.add(type(receive(bytes(answer))[0]).__name__)
        except Exception as error:
            outcomes.add(type(error).__name__)
    assert outcomes == {"Response", "ConnectionError"}
