import contextlib
import http.server
import json
import math
import os
import random
import signal
import socket
import subprocess
import sys
import tarfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import celery_app
import kombu
import pytest
import snippets
from celery import chain, chord, group
from kombu.exceptions import OperationalError
from test_connection import secure  # noqa: F401

from switchyard_sdk import App, InvalidArguments, ServerError, ServerTooOld, SwitchyardError, Unavailable
from switchyard_sdk._transport import _http
from switchyard_sdk.celery.config import Options
from switchyard_sdk.celery.order import Order
from switchyard_sdk.testing import server_program

TRANSPORT = "switchyard_sdk.celery:Transport"
WAIT = {"timeout": 120, "interval": 0.02}


@pytest.fixture
def start_worker(tmp_path):
    def kill(worker):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(worker.pid, signal.SIGKILL)
        worker.wait()

    def start(address, *flags, lease_time=30, module="celery_app", **popen):
        env = {"PYTHONPATH": str(Path(__file__).parent), "SHOP_ADDRESS": address, "SHOP_LEASE_TIME": str(lease_time)}
        env |= popen.pop("env", {})
        command = [sys.executable, "-m", "celery", "-A", module, "worker", "-c", "2", *flags]
        worker = subprocess.Popen(command, cwd=tmp_path, env=env, start_new_session=True, **popen)
        stack.callback(lambda: worker.returncode is None and kill(worker))
        return worker

    start.kill = kill
    with contextlib.ExitStack() as stack:
        yield start


@pytest.fixture
def shop(yard, tmp_path):
    with celery_app.make(yard.address, tmp_path) as shop:
        yield shop


@pytest.fixture
def connection(yard):
    with connect(yard.address) as connection:
        yield connection


@pytest.fixture
def runs(tmp_path):
    (tmp_path / "runs").touch()
    return lambda: (tmp_path / "runs").read_text().splitlines()


@pytest.fixture
def closed_address():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{closed.getsockname()[1]}"


def connect(address, **options):
    return kombu.Connection(f"switchyard://{address}", transport=TRANSPORT, transport_options=options)


def counts(app, queue="celery"):
    return app.queues.describe(queue).counts


def unfinished(app):
    now = counts(app)
    return now.ready + now.delayed + now.leased


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo"])
def test_a_worker_with_default_flags_runs_retries_and_workflows(yard, app, shop, start_worker, eventually, pool):
    worker = start_worker(yard.address, "-P", pool)
    add, total = shop.tasks["add"], shop.tasks["total"]
    results = [
        (add.apply_async((1, 2), countdown=0.1), 3),
        (shop.tasks["flaky"].delay(), 2),
        (chain(add.s(1, 1), add.s(2), add.s(3)).delay(), 7),
        (group(add.s(n, n) for n in range(3)).delay(), [0, 2, 4]),
        (chord([add.s(n, n) for n in range(3)], total.s()).delay(), 6),
    ]
    for result, expected in results:
        assert result.get(**WAIT) == expected
    assert shop.AsyncResult(shop.tasks["relay"].delay(2, 3).get(**WAIT)).get(**WAIT) == 5
    eventually(lambda: not unfinished(app))
    worker.terminate()
    assert (worker.wait(), counts(app).dead) == (0, 0)


def test_a_countdown_waits_in_the_server_under_the_name_of_its_task(app, shop):
    before = datetime.now(UTC)
    result = shop.tasks["add"].apply_async((1,), {"b": 2}, countdown=3600)
    [task] = app.queues.tasks("celery")
    assert (task.kind, task.state, task.headers["celery-id"]) == ("add", "delayed", result.id)
    assert task.id != result.id
    assert task.run_at >= before + timedelta(hours=1)
    assert task.decode()[:2] == [[1], {"b": 2}]


def test_a_task_that_outlasts_three_leases_runs_once(yard, app, shop, start_worker, runs, eventually, tmp_path):
    start_worker(yard.address, lease_time=2)
    result = shop.tasks["gated"].delay("slow")
    eventually(runs)

    def deadline():
        [task] = app.client.transport.json("GET", app.client.transport.path("celery", "/tasks"))["tasks"]
        assert task["attempt"] == 1
        return datetime.fromisoformat(task["leaseDeadline"])

    first = deadline()
    eventually(lambda: deadline() > first + timedelta(seconds=6))
    (tmp_path / "open").touch()
    assert result.get(**WAIT) == "slow"
    eventually(lambda: not unfinished(app))
    assert runs() == ["slow"]


@pytest.mark.parametrize("pool", ["threads", "gevent"])
def test_a_task_that_holds_the_gil_keeps_its_lease(yard, app, shop, start_worker, runs, eventually, pool):
    start_worker(yard.address, "-P", pool, lease_time=4)
    shop.tasks["hog"].delay(9).get(**WAIT)
    eventually(lambda: not unfinished(app))
    assert runs() == ["hog"]


def test_a_topic_reaches_all_its_queues(app, shop):
    topic = kombu.Exchange("news", type="topic")
    keys = {"feeds": "feed.#", "sport": "*.sport", "other": "other"}
    shop.conf.task_queues = [kombu.Queue(name, topic, routing_key=key) for name, key in keys.items()]
    shop.tasks["add"].apply_async((1, 2), exchange="news", routing_key="feed.sport")
    assert {queue.name: queue.counts.ready for queue in app.queues.list()} == {"feeds": 1, "sport": 1}


def test_the_task_of_a_killed_worker_runs_again(yard, shop, start_worker, runs, eventually, tmp_path):
    worker = start_worker(yard.address)
    result = shop.tasks["gated"].delay("cut")
    eventually(runs)
    start_worker.kill(worker)
    (tmp_path / "open").touch()
    yard.advance(31)
    yard.advance(600)  # The lease has ended, and now its backoff.
    start_worker(yard.address, "-P", "solo")
    assert result.get(**WAIT) == "cut"
    assert runs() == ["cut", "cut"]


def test_rejected_and_unknown_tasks_end_dead(yard, app, shop, start_worker, eventually):
    app.queues.create("celery", max_attempts=3)
    start_worker(yard.address, "-P", "solo")
    shop.tasks["reject"].delay(True)
    shop.tasks["reject"].delay(False)
    shop.send_task("unknown")
    app.remote(kind="foreign", queue="celery")(lambda: ...).add()
    eventually(lambda: counts(app).dead == 4)
    dead = sorted((task.kind, task.attempt) for task in app.queues.tasks("celery"))
    assert dead == [("foreign", 1), ("reject", 1), ("reject", 3), ("unknown", 1)]


def test_a_requeued_message_is_marked_as_redelivered(connection):
    connection.Producer().publish(1, routing_key="q")
    (first := connection.default_channel.basic_get("q")).requeue()
    second = connection.default_channel.basic_get("q")
    assert [message.delivery_info["redelivered"] for message in (first, second)] == [False, True]


def test_a_warm_shutdown_finishes_what_runs_and_gives_back_the_rest(
    yard, app, shop, start_worker, runs, eventually, tmp_path
):
    for n in range(10):
        shop.tasks["gated"].delay(n)
    worker = start_worker(yard.address, "--prefetch-multiplier", "2", stdout=subprocess.PIPE)
    eventually(lambda: len(runs()) == 2)
    assert counts(app).leased == 4
    worker.terminate()
    assert any(b"Warm shutdown" in line for line in worker.stdout)
    (tmp_path / "open").touch()
    worker.communicate()
    left = {task.decode()[0][0]: (task.state, task.attempt) for task in app.queues.tasks("celery")}
    assert (worker.returncode, set(left.values())) == (0, {("ready", 0)})
    assert sorted([*left, *map(int, runs())]) == list(range(10))


def test_the_prefetch_limit_holds_over_several_queues(app, connection, eventually):
    names, received = ["a", "b", "c"], []
    for name in names * 3:
        connection.Producer().publish(name, routing_key=name)
    with connection.Consumer(list(map(kombu.Queue, names)), on_message=received.append, prefetch_count=2):
        while len(received) < 2:
            connection.drain_events()
        eventually(lambda: sum(counts(app, name).leased for name in names) == 2)
        with pytest.raises(TimeoutError):
            connection.drain_events(timeout=0)
        for n in range(9):
            while len(received) <= n:
                connection.drain_events()
            assert len(received) <= n + 2
            received[n].ack()
    assert sorted(message.payload for message in received) == sorted(names * 3)


def test_acknowledgements_share_requests_and_an_idle_consumer_waits_in_one_poll(app, connection, monkeypatch):
    actions, received, go, request = Counter(), [], threading.Event(), _http.Transport.request

    def counted(self, method, path, *arguments, **more):
        actions[action := path.rpartition(":")[2]] += 1
        assert action != "complete" or go.wait(120)
        return request(self, method, path, *arguments, **more)

    for n in range(20):
        connection.Producer().publish(n, routing_key="celery")
    monkeypatch.setattr(_http.Transport, "request", counted)
    with connection.Consumer([kombu.Queue("celery")], on_message=received.append):
        while len(received) < 20:
            connection.drain_events()
        polls = actions["poll"]
        with pytest.raises(TimeoutError):
            connection.drain_events(timeout=0.2)
        assert actions["poll"] <= polls + 1
        for message in received:
            message.ack()
        go.set()
    connection.close()
    assert (actions["complete"] <= 2, unfinished(app)) == (True, 0)


@pytest.mark.parametrize(("order", "expected"), [("redis", [0, 5, 9]), ("rabbitmq", [9, 5, 0])])
def test_priorities_run_in_the_order_of_the_old_broker(yard, order, expected):
    with connect(yard.address, priority_order=order) as connection:
        for priority in (5, 0, 9):
            connection.Producer().publish(priority, routing_key="q", priority=priority)
        assert [connection.default_channel.basic_get("q").payload for _ in expected] == expected


@pytest.mark.parametrize(
    ("strategy", "priorities", "expected"),
    [("priority", (0, 0), "ba"), ("sorted", (0, 0), "ab"), ("round_robin", (0, 9), "ab"), ("sorted", (9, 0), "ba")],
)
def test_queues_are_served_by_priority_and_then_in_their_order(yard, strategy, priorities, expected):
    received = []
    with connect(yard.address, queue_order_strategy=strategy) as connection:
        for name, priority in [*zip("ab", priorities, strict=True)] * 6:
            connection.Producer().publish(name, routing_key=name, priority=priority)
        with connection.Consumer([kombu.Queue("b")], on_message=received.append, prefetch_count=1) as consumer:
            time.sleep(0.1)  # The order must hold even if the first queue could answer before the second is named.
            consumer.add_queue(kombu.Queue("a"))
            consumer.consume()
            while len(received) < 12:
                connection.drain_events()
                received[-1].ack()
    assert [message.payload for message in received] == [name for name in expected for _ in range(6)]


def test_a_queue_holds_up_others_only_until_it_is_silent_and_is_asked_again_when_passed_over():
    order = Order(Options())
    for queue in "high", "low":
        order.add(queue)
    for queue, priority in ("high", 1), ("low", 5):
        order.answer(queue, priority, 0)
    assert (order.may_poll("low"), order.ask("high", 0)) == (False, False)
    order.tick(2)
    assert order.may_poll("low")
    order.answer("low", 5, 10)
    assert not order.may_poll("low")
    order.tick(10)
    assert order.bar == order.rank("low", 5)


def test_options_without_effect_are_named_and_a_prefix_is_opt_in(yard, app, caplog):
    with connect(yard.address, global_keyprefix="staging:", prefix_queues=True, max_retries=1) as connection:
        connection.Producer().publish(1, routing_key="w@host")
        assert connection.SimpleQueue("w@host").get().payload == 1
    assert caplog.messages == []
    with connect(yard.address, global_keyprefix="staging:", sep=":") as connection:
        connection.Producer().publish(1, routing_key="q", declare=[kombu.Queue("q", message_ttl=1)])
    assert [message.split()[2] for message in caplog.messages] == ["global_keyprefix", "sep", "x-message-ttl"]
    assert {queue.name for queue in app.queues.list()} == {"q", "staging.w~40host"}


def test_every_body_and_header_arrives_as_it_was_sent(connection):
    for body, more in [
        ({"big": 10**30, "text": "é<\ud800", "at": datetime.now(UTC)}, {}),
        (None, {}),
        ("x" * (2 << 20), {}),
        ([math.inf], {}),
        ("", {}),
        (json.loads("[" * 200 + "]" * 200), {}),
        ({1, 2}, {"serializer": "pickle"}),
        ([1], {"compression": "zlib"}),
        ([1], {"headers": {"stamps": "x" * 50_000, "number": 1}}),
    ]:
        connection.Producer().publish(body, routing_key="q", **more)
        message = connection.default_channel.basic_get("q", no_ack=True)
        message.accept = {message.content_type}
        assert (message.payload or None) == (body or None)
        assert message.headers.items() >= more.get("headers", {}).items()


def test_a_publish_that_celery_repeats_adds_one_task(app, shop, monkeypatch):
    batch, lost = _http.Transport.batch, [[Unavailable("the answer is lost")]]

    def losing(*arguments, **more):
        answers = batch(*arguments, **more)
        return lost.pop() if lost else answers

    monkeypatch.setattr(_http.Transport, "batch", losing)
    shop.tasks["add"].delay(1, 2)
    assert (lost, counts(app).ready) == ([], 1)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_publishes_and_leaves_the_leases_of_its_parent(app, connection):
    connection.Producer().publish(1, routing_key="celery")
    connection.default_channel.basic_get("celery")
    if not (pid := os.fork()):
        try:
            connection.Producer().publish(2, routing_key="celery")
            connection.close()
        finally:
            os._exit(0)
    os.waitpid(pid, 0)
    assert {task.decode(): task.state for task in app.queues.tasks("celery")} == {1: "leased", 2: "ready"}


def test_what_cannot_be_delivered_raises(shop):
    add = shop.tasks["add"]
    with pytest.raises(ServerError, match="INVALID_QUEUE_NAME"):
        add.apply_async((1, 2), queue="mail:high")
    with pytest.raises(ServerError, match="TOO_LARGE"):
        add.delay(os.urandom(2 << 20).hex(), "")
    with pytest.raises(SwitchyardError, match="no queue is bound"):
        add.apply_async((1, 2), exchange="elsewhere", routing_key="nowhere")


def test_a_worker_stops_if_the_server_refuses_its_queue(yard, start_worker):
    worker = start_worker(yard.address, "-P", "solo", "-Q", "mail:high", stderr=subprocess.PIPE)
    assert b"use only letters, digits" in worker.communicate()[1]
    assert worker.returncode != 0


def test_sending_without_a_server_says_what_to_do(closed_address, tmp_path):
    with celery_app.make(closed_address, tmp_path) as shop:
        shop.conf.update(broker_connection_timeout=0.1, task_publish_retry_policy={"max_retries": 0})
        with pytest.raises(OperationalError, match=r"switchyard dev.*broker_url"):
            shop.tasks["add"].delay(1, 2)


def test_an_older_server_is_refused():
    class Old(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"features": []}')

    with http.server.HTTPServer(("127.0.0.1", 0), Old) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        with pytest.raises(ServerTooOld, match="upgrade the server"):
            connect(f"127.0.0.1:{server.server_port}").connect()


@pytest.mark.parametrize("url", ["redis://:secret@a", "switchyard://:secret@a:1,b:2", "switchyard://secret@a", "a:1"])
def test_a_wrong_url_is_refused_without_showing_its_key(url):
    with pytest.raises(InvalidArguments, match="broker_url must be") as raised:
        kombu.Connection(url, transport=TRANSPORT).create_transport()
    assert "secret" not in str(raised.value)


def test_several_urls_with_tls_a_key_and_a_namespace(secure, closed_address):  # noqa: F811
    settings, key = secure
    admin = App(**settings, api_key=key, namespace="shop")
    admin.client.transport.json("POST", "/v1/namespaces", {"namespace": "shop"})
    ssl = {"ca_certs": settings["ca"], "certfile": settings["client_cert"], "keyfile": settings["client_key"]}

    def publish(key):
        urls = ";".join(f"switchyards://:{key}@{address}/shop" for address in (closed_address, settings["address"]))
        with kombu.Connection(urls, transport=TRANSPORT, ssl=ssl) as connection:
            assert key not in connection.as_uri()
            connection.Producer().publish(1, routing_key="celery")
            connection.maybe_switch_next()
            connection.clone().Producer().publish(2, routing_key="celery")

    with pytest.raises(ServerError, match="UNAUTHENTICATED"):
        publish("wrong")
    publish(key)
    assert counts(admin).ready == 2


def test_the_snippet_of_the_manual_runs(yard, app, start_worker, eventually, tmp_path):
    [name] = snippets.save("docs/python/celery.md", tmp_path)
    (tmp_path / name).write_text((tmp_path / name).read_text().replace("127.0.0.1:7480", yard.address))
    subprocess.run([sys.executable, "-c", "import celery_tasks as t; t.resize.delay(2)"], cwd=tmp_path, check=True)
    assert [task.kind for task in app.queues.tasks("celery")] == ["celery_tasks.resize"]
    start_worker(yard.address, "-P", "solo", module="celery_tasks")
    eventually(lambda: not unfinished(app))
    assert counts(app).dead == 0


@pytest.mark.deep
@pytest.mark.timeout(900)
def test_kills_lose_no_task_and_repeat_only_those_that_they_cut_off(start_worker, runs, eventually, tmp_path):
    total, file, rng = 10_000, tmp_path / "address", random.Random(1)
    retries = [int(n % 5 == 0) for n in range(total)]
    expected = {f"{n} {retry}" for n in range(total) for retry in range(retries[n] + 1)}

    def start_server(address):
        file.unlink(missing_ok=True)
        flags = "--data", tmp_path / "data", "--exit-with-parent", "--listen", address, "--address-file", file
        server = stack.enter_context(subprocess.Popen([server_program(), "dev", *flags], env={}))
        stack.callback(server.kill)
        eventually(file.exists)
        return server

    def send(n):
        shop.tasks["step"].apply_async((n, retries[n]), task_id=str(n), countdown=n % 7 if n % 3 == 0 else None)

    def held_by(worker):
        http = app.client.transport
        page = http.json("GET", http.path("celery", "/tasks?filter.states=TASK_STATE_LEASED&pageSize=1000"))
        assert not page["nextPageToken"]
        return [t["headers"]["celery-id"] for t in page["tasks"] if t["workerIdentity"].endswith(f":{worker.pid}")]

    with contextlib.ExitStack() as stack:
        started, server = time.monotonic(), start_server("127.0.0.1:0")
        address = file.read_text().strip()
        app, shop = App(address=address), stack.enter_context(celery_app.make(address, tmp_path))
        workers, cut_off = [start_worker(address) for _ in range(2)], Counter()
        sent = stack.enter_context(ThreadPoolExecutor(8)).map(send, range(total))
        for kill in range(1, 13):
            eventually(lambda kill=kill: len(runs()) > kill * len(expected) // 14)
            if kill % 3:
                start_worker.kill(victim := workers.pop(rng.randrange(2)))
                cut_off.update(held_by(victim))
                workers.append(start_worker(address))
            else:
                server.kill()
                server.wait()
                server = start_server(address)
        assert len(list(sent)) == total
        eventually(lambda: set(runs()) == expected and not unfinished(app))
        assert counts(app).dead == 0
    repeats = Counter(runs()) - Counter(expected)
    print(
        f"\n{total} tasks, {len(runs())} runs of {len(expected)} expected, in {time.monotonic() - started:.0f} s; "
        f"8 workers killed holding {cut_off.total()} tasks, 4 servers killed; {repeats.total()} repeats"
    )
    assert [run for run, extra in repeats.items() if extra > cut_off[run.split()[0]]] == []


KOMBU_SUITE = """
import os

import common
import kombu
import pytest

import switchyard_sdk.celery

LIVE, DEAD = (f"switchyard://{os.environ[name]}" for name in ("SWITCHYARD_ADDRESS", "CLOSED_ADDRESS"))


def fixture(url, **more):
    options = {"priority_order": "rabbitmq"}
    return pytest.fixture(lambda: kombu.Connection(url, transport_options=options, **more))


connection = fixture(LIVE)
invalid_connection = fixture(DEAD, connect_timeout=0.1)
failover_connection = fixture(f"{DEAD};{LIVE}")

for name in dir(common):
    if name.startswith(("Base", "Basic")):
        globals()["Test" + name] = type("Test" + name, (getattr(common, name),), {})
"""
KOMBU_DOES_NOT_APPLY = {
    "TestBaseFailover::test_failover_switches_to_alternate_url": "the SDK fails over, so kombu keeps its first URL",
}


@pytest.mark.deep
def test_the_integration_tests_of_kombu_pass(yard, closed_address, tmp_path):
    pip = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", "kombu", "kombu==5.7.0"]
    subprocess.run(pip, cwd=tmp_path, check=True)
    with tarfile.open(tmp_path / "kombu-5.7.0.tar.gz") as sdist:
        (tmp_path / "common.py").write_bytes(sdist.extractfile("kombu-5.7.0/t/integration/common.py").read())
    (tmp_path / "test_kombu.py").write_text(KOMBU_SUITE)
    skips = [f"--deselect=test_kombu.py::{name}" for name in KOMBU_DOES_NOT_APPLY]
    env = yard.env | {"CLOSED_ADDRESS": closed_address}
    subprocess.run([sys.executable, "-m", "pytest", "-q", "--tb=short", *skips], cwd=tmp_path, env=env, check=True)


def test_a_message_whose_poll_loses_its_answer_comes_at_once(yard, monkeypatch):
    exchange, lost = _http.Transport._exchange, []

    def lossy(*args):
        answer = exchange(*args)
        if b"leaseToken" in answer and not lost:
            lost.append(answer)
            raise Unavailable("the connection broke")
        return answer

    monkeypatch.setattr(_http.Transport, "_exchange", lossy)
    with connect(yard.address, lease_time=3600) as connection, connection.SimpleQueue("lossy") as queue:
        queue.put("hello")
        message = queue.get(timeout=120)
        message.ack()
    assert lost
    assert message.payload == "hello"
