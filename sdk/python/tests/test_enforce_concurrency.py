"""A worker with a hard limit."""

import http.client
import re

import limited
import pytest

ONE_SLOT = "--enforce-concurrency", "--threads", "1", "--concurrency", "1"


def probe(log):
    connection = http.client.HTTPConnection("127.0.0.1", int(re.search(r"port (\d+)", log.read_text())[1]))
    connection.request("GET", "/")
    with connection.getresponse() as response:
        return response.status


@pytest.mark.parametrize("pool", ["async", "thread", "process"])
def test_a_waiting_handler_keeps_its_slot_and_fails_the_probe_until_it_returns(yard, tmp_path, eventually, pool):
    part = limited.part.using(delay=3600).add()
    waiter = limited.wait_in[pool].add(part.id)
    other = limited.wait_in[pool].add("")
    log = tmp_path / "stderr"
    with log.open("w") as stderr:
        flags = "--kill-after", "0.3", "--health-address", "127.0.0.1:0"
        yard.start_worker("limited:app", *ONE_SLOT, *flags, cwd=tmp_path, stderr=stderr)
    eventually(lambda: f"all handlers of the pool {pool!r} wait" in log.read_text())
    assert probe(log) == 503
    assert (waiter.info().state, other.info().state) == ("leased", "ready")

    part.cancel()
    assert other.result() is None
    eventually(lambda: probe(log) == 200)


def test_a_suspect_in_a_child_of_its_own_counts_towards_the_limit(yard, tmp_path, eventually):
    suspect = limited.exclusive.add(crash=True)
    yard.start_worker("limited:app", *ONE_SLOT, "-Q", "default,idle", cwd=tmp_path)
    eventually((tmp_path / "started").exists)
    # The poll of the idle queue is still open, and brings this task to a full worker.
    other = limited.exclusive.using(queue="idle").add(crash=False)
    assert limited.app.results([suspect, other]) == [2, 1]
