"""Remote control, events and whatever else is broadcast."""

# ruff: noqa: F811

import subprocess

import celery_app
import kombu
import pytest
from kombu.common import Broadcast
from test_celery import WAIT, connect, counts, runs, secure, shop, start_worker  # noqa: F401

from switchyard_sdk import ServerError
from switchyard_sdk.testing import server_program


def test_workers_mingle_answer_and_shut_down(yard, shop, start_worker, eventually):
    first = start_worker(yard.address, "-P", "solo", "-n", "a@host")
    eventually(lambda: shop.control.ping(["a@host"]))
    assert shop.control.revoke("gone", reply=True, limit=1, timeout=120)
    second = start_worker(yard.address, "-P", "solo", "-n", "b@host", "-l", "info", stderr=subprocess.PIPE)
    assert any(b"mingle: searching" in line for line in second.stderr)
    eventually(lambda: shop.control.ping(["b@host"]))
    revoked = shop.control.inspect(limit=2, timeout=120).revoked()
    assert (sorted(revoked), revoked["a@host"]) == (["a@host", "b@host"], ["gone"])
    shop.control.shutdown()
    second.communicate()
    assert (first.wait(), second.wait()) == (0, 0)


@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent"])
def test_a_prefetched_task_does_not_start_if_it_is_cancelled_or_revoked(
    yard, app, shop, start_worker, runs, eventually, tmp_path, pool
):
    _, cancelled, revoked, last = map(shop.tasks["gated"].delay, ["first", "cancelled", "revoked", "last"])
    start_worker(yard.address, "-P", pool, "-c", "1")
    eventually(lambda: runs() and counts(app).leased == 4 and shop.control.ping(limit=1))
    [task] = [task for task in app.queues.tasks("celery") if task.headers["celery-id"] == cancelled.id]
    assert app.handle("celery", task.id).cancel()
    revoked.revoke()
    eventually(lambda: [*map(len, (shop.control.inspect(limit=1).revoked() or {}).values())] == [2])
    (tmp_path / "open").touch()
    last.get(**WAIT)
    assert (runs(), cancelled.state, revoked.state) == (["first", "last"], "REVOKED", "REVOKED")


def test_a_receiver_gets_the_events_of_its_topic(shop):
    seen = []
    with shop.connection() as connection, shop.events.default_dispatcher() as dispatcher:
        receiver = shop.events.Receiver(connection, {"*": seen.append}, routing_key="task.#")
        with receiver.consumer_context(wakeup=False) as (listening, _, _):
            dispatcher.send("worker-heartbeat")
            dispatcher.send("task-started")
            listening.drain_events()
    assert [event["type"] for event in seen] == ["task-started"]


def test_a_fanout_reaches_listeners_and_durable_queues_and_leaves_nothing_behind(yard, app, eventually):
    news, seen = kombu.Exchange("news", "fanout"), []
    with connect(yard.address) as sender, connect(yard.address) as receiver:
        with receiver.Consumer([Broadcast("news"), Broadcast("news")], on_message=seen.append):
            sender.Producer(exchange=news).publish(1, declare=[kombu.Queue("archive", news)])
            while len(seen) < 2:
                receiver.drain_events()
        eventually(lambda: not counts(app, "kombu.bindings").delayed and not counts(app, "kombu.broadcast").leased)
        sender.transport.broadcast.bind("one-that-has-died", [("news", "#")])
        sender.Producer(exchange=news).publish(2)
    assert ([message.payload for message in seen], counts(app, "kombu.broadcast").ready) == ([1, 1], 1)
    yard.advance(120)
    eventually(lambda: [task.queue for q in app.queues.list() for task in app.queues.tasks(q.name)] == ["archive"] * 2)


def test_a_worker_that_may_not_broadcast_warns_and_runs(secure, start_worker, tmp_path):
    settings, root = secure
    env = {f"SWITCHYARD_{name.upper()}": str(value) for name, value in settings.items()}
    command = [server_program(), "access", "key", "add", "narrow", "--can", "add,work", "--queue", "celery"]
    key = subprocess.check_output(command, env=env | {"SWITCHYARD_API_KEY": root}, text=True).strip()
    address = f":{key}@{settings.pop('address')}"
    worker = start_worker(address, "-P", "solo", "-E", env=env, stderr=subprocess.PIPE)
    with celery_app.make(address, tmp_path) as shop:
        shop.conf.broker_transport_options = settings
        assert shop.tasks["add"].delay(1, 2).get(**WAIT) == 3
        with pytest.raises(ServerError, match="ACCESS_DENIED"):
            shop.control.revoke("id")
    worker.terminate()
    assert (worker.communicate()[1].count(b"cannot broadcast"), worker.returncode) == (1, 0)
