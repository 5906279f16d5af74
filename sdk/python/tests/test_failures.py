"""What becomes of a task that goes wrong, of its neighbours, and who hears of it."""

import asyncio
import contextvars
import gzip
import http.client
import http.server
import json
import re
import subprocess
import sys
import threading
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime

import pytest
import troubles
from troubles import bad, bystander

from switchyard_sdk import (
    App,
    HoldFairnessKey,
    InvalidArguments,
    ResultUnavailable,
    RetryAfter,
    ServerError,
    ServerTooOld,
    TaskFailed,
    _features,
    current_job,
)
from switchyard_sdk.worker.slow_start import SlowStart


@pytest.fixture
def work(yard, tmp_path):
    return lambda *flags, app="app", **more: yard.start_worker(f"troubles:{app}", *flags, cwd=tmp_path, **more)


@pytest.fixture
def serve():
    """Serve a function from a request and its body to a status and JSON, and return the address."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            status, answer = server.answer(self, self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(status)
            self.send_header("Content-Length", len(data := json.dumps(answer).encode()))
            self.end_headers()
            self.wfile.write(data)

        do_GET = do_POST

    def start(answer):
        server.answer = answer
        return f"127.0.0.1:{server.server_port}"

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield start
        server.shutdown()


def failure(handle):
    with pytest.raises(TaskFailed) as caught:
        handle.result()
    return caught.value


def outcomes(directory):
    return dict(map(json.loads, (directory / "outcomes").read_text().splitlines()))


def test_a_crash_costs_only_the_culprit_and_what_must_not_run_twice(work, tmp_path):
    work()
    healthy = [bystander.add(), bystander.add(save=True), troubles.bystander_async.using(timeout=200).add()]
    for handle in (*healthy, once := troubles.once.add()):
        next(handle.progress())
    culprit = failure(bad.add("segfault"))
    (tmp_path / "go").touch()
    assert troubles.app.results(healthy) == [None, "saved", None]
    assert (culprit.type, failure(once).type) == ("WorkerCrashed", "WorkerCrashed")
    assert "signal 11" in culprit.message
    assert "in bad" in culprit.stack


@pytest.mark.parametrize("gil", [False, True], ids=["event loop", "GIL"])
def test_a_timeout_does_not_count_while_a_neighbour_blocks_the_process(work, gil):
    work("--kill-after", "1", "--default-timeout", "5")
    next((victim := (troubles.blocked if gil else troubles.blocked_async).add()).progress())
    culprit = troubles.block.add(gil)
    assert (victim.result(), failure(culprit).type) == (None, "Timeout")


def test_a_memory_error_costs_only_a_task_that_gets_it_alone(work, tmp_path):
    worker = work("--threads", "1")
    first, hog, victim = troubles.app.add_many(troubles.allocate.prepare(keep) for keep in (False, True, False))
    assert (first.result(), victim.result(), failure(hog).type) == (None, None, "MemoryError")
    worker.terminate()
    assert (worker.wait(), outcomes(tmp_path)[hog.id]) == (0, ["dead", "MemoryError", None])


def test_hooks_logs_and_sentry_hear_of_an_exception_a_timeout_and_a_crash(work, serve, tmp_path, eventually):
    events = {}

    def sentry(request, body):
        for event in map(json.loads, gzip.decompress(body).splitlines()):
            if "task.id" in event.get("tags", ()):
                events[event["tags"]["task.id"]] = event
        return 200, {}

    env = {"TROUBLES_DSN": f"http://key@{serve(sentry)}/1", "no_proxy": "127.0.0.1"}
    worker = work("--kill-after", "0", env=env)
    (tmp_path / "go").touch()
    expected = {}
    for how, type in {"raise": "KeyError", "hang": "Timeout", "kill": "WorkerCrashed"}.items():
        handle = bad.using(timeout=1 if how == "hang" else None).add(how)
        event = eventually(lambda id=handle.id: events.get(id))
        [error] = event["exception"]["values"]
        assert (error["type"], event["tags"]["task.kind"], event["tags"]["team"]) == (type, "bad", "shop")
        assert ("stacktrace" in error) is (how == "raise")
        assert f"bad {handle.id} has failed" in (tmp_path / "log").read_text()
        expected[handle.id] = ["dead", type, None]
    assert "MiB" in error["value"] or sys.platform != "linux"
    last = troubles.nest_in["thread"].add(0)
    expected[last.id] = ["completed", "", last.result()]
    worker.terminate()
    assert (worker.wait(), outcomes(tmp_path)) == (0, expected)


def test_hooks_hear_of_a_cancellation(work, tmp_path, eventually):
    work()
    next((handle := bystander.add()).progress())
    handle.cancel()
    (tmp_path / "outcomes").touch()
    assert eventually(lambda: outcomes(tmp_path)) == {handle.id: ["cancelled", "", None]}


def test_subtasks_run_in_a_full_pool_and_in_the_context_of_the_import(work, app):
    work("--threads", "1", "--concurrency", "1", app="with_processes")
    handles = [app.remote(kind=pool)(troubles.nest).add(2) for pool in ("async", "thread", "process")]
    assert app.results(handles) == [["2.35", "import"]] * 3


def test_subtasks_run_behind_more_waiting_tasks_than_there_can_be_processes(work, app):
    whole = app.remote(kind="whole")(lambda: None)
    handles = app.add_many(whole.prepare() for _ in range(20))
    work(app="with_processes")
    assert app.results(handles) == [None] * 20


def test_a_hold_keeps_back_the_backlog(work, tmp_path, eventually):
    first, *_ = troubles.app.add_many(bad.prepare("hold") for _ in range(20))
    worker = work("--threads", "1")
    eventually(lambda: first.info().state == "delayed")
    worker.terminate()
    assert (worker.wait(), outcomes(tmp_path)) == (0, {first.id: ["released", "", None]})
    assert troubles.app.queues.describe("default").details["queue"]["holds"]


def test_the_probe_fails_while_no_child_can_start(work, tmp_path, eventually):
    with (tmp_path / "stderr").open("w") as stderr:
        work("--health-address", "127.0.0.1:0", stderr=stderr)
    failure(bad.add("raise"))
    probe = http.client.HTTPConnection("127.0.0.1", int(re.search(r"port (\d+)", (tmp_path / "stderr").read_text())[1]))

    def status():
        probe.request("GET", "/")
        with probe.getresponse() as response:
            return response.status

    assert status() == 200
    (tmp_path / "broken").touch()
    bad.add("kill")
    eventually(lambda: status() == 503)
    (tmp_path / "broken").unlink()
    eventually(lambda: status() == 200)


def test_json_logs_keep_extra_and_have_each_line_once(work):
    worker = work("--log-format", "json", stderr=subprocess.PIPE)
    failure(bad.add("raise"))
    worker.terminate()
    lines = [json.loads(line) for line in worker.communicate()[1].splitlines()]
    assert [(line["order"], line["ratio"]) for line in lines if line["logger"] == "shop"] == [(7, "nan")]
    assert len({line["message"] for line in lines}) == len(lines)


def test_suspects_start_one_at_first_and_then_ever_more():
    slow_start = SlowStart()
    assert [sum(slow_start.enter(now) for _ in range(99)) for now in (0, 0.4, 0.5, 1, 1.5)] == [1, 0, 1, 2, 4]
    for _ in range(8):
        slow_start.leave(2)
    assert sum(slow_start.enter(13) for _ in range(99)) == 1


def test_an_error_keeps_its_causes_codes_and_inner_errors(yard, app):
    @app.task(max_attempts=1)
    def store():
        inner = ValueError("no insert")
        inner.code = "ER_DUP_ENTRY"
        raise ExceptionGroup("both", [inner, KeyError("k")]) from OSError(111, "refused")

    handle = store.add()
    yard.drain(allow_dead=True)
    assert "ValueError: no insert; KeyError: 'k'" in failure(handle).message
    assert re.search("refused.*errno=111.*ER_DUP_ENTRY", failure(handle).stack, re.S)


def test_middleware_and_hooks_see_a_refused_result_even_after_a_hook_that_fails(yard, app):
    heard = []
    app.on_outcome(lambda job, outcome: 1 / 0)
    app.on_outcome(lambda job, outcome: heard.append(outcome.type))

    @app.middleware
    def watch(job):
        try:
            yield
        except Exception as error:
            heard.append(error.type)

    app.task(kind="odd")(lambda: object()).add()
    yard.drain(allow_dead=True)
    assert heard == ["InvalidResult"] * 2


def test_drain_holds_back_a_fairness_key_and_runs_subtasks(yard, app):
    part = app.task(kind="part")(lambda: 1)

    @app.task
    def call() -> int:
        if current_job().fairness_key == "a":
            raise HoldFairnessKey(3600)
        return part.add().result()

    handles = [call.using(fairness_key=key).add() for key in "aab"]
    yard.drain(skip_delays=False)
    assert [handle.info().state for handle in handles] == ["delayed", "ready", "completed"]


def test_a_delay_can_be_the_header_retry_after():
    tomorrow = format_datetime(datetime.now(UTC) + timedelta(days=1), usegmt=True)
    delays = [RetryAfter(header).delay for header in (" 30", tomorrow, "Sun Nov  6 08:49:37 1994")]
    assert delays == [30, pytest.approx(86400, rel=0.1), 0]
    for header in ("soon", "", None):
        with pytest.raises(InvalidArguments, match="HTTP date"):
            RetryAfter(header)
        assert HoldFairnessKey(header).delay == 30


def test_the_result_of_a_forgotten_task_is_unavailable(yard, app):
    handle = app.task(kind="old", keep_result=1, keep_completed=0)(lambda: 1).add()
    yard.drain()
    yard.advance(7200)
    for wait in (handle.result, lambda: asyncio.run(handle.result_async())):
        with pytest.raises(ResultUnavailable) as caught:
            wait()
        assert isinstance(caught.value, ServerError)


def test_a_direct_call_has_a_job_in_strict_mode():
    def export():
        current_job().progress(0.5)
        current_job().save_checkpoint(3)
        return current_job().checkpoint()

    async def export_async():
        return export()

    assert App(strict=True).task(export)() == asyncio.run(App(strict=True).task(export_async)()) == 3
    with pytest.raises(LookupError, match="strict"):
        App().task(export)()


def test_a_producer_names_the_feature_that_an_older_server_lacks(serve):
    answers = {"GET": (200, {"features": _features.ALWAYS}), "POST": (400, {"reason": "INVALID_REQUEST"})}
    app = App(address=serve(lambda request, _: answers[request.command]))
    with pytest.raises(ServerTooOld, match="failure_handlers"):
        app.task(kind="a", on_failure=app.task(kind="b")(lambda: None))(lambda: None).add()
    with pytest.raises(ServerTooOld, match="rate_burst"):
        app.queues.create("q", rate_burst=1)


def test_concurrent_adds_carry_the_tokens_of_their_callers(serve):
    def answer(request, body):
        return 200, {"results": [{"id": request.headers["Authorization"]} for _ in json.loads(body)["tasks"]]}

    user = contextvars.ContextVar("user")
    task = App(address=serve(answer), token=user.get).task(kind="a")(lambda: None)

    async def add(name):
        user.set(name)
        return (await task.add_async()).id

    async def main():
        return await asyncio.gather(*map(add, "abab"))

    assert asyncio.run(main()) == ["Bearer a", "Bearer b"] * 2
