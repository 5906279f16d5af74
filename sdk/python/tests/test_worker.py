"""Real workers. The conformance suite has the faults; this has what is particular to Python."""

import json
import os
import re
import signal
import subprocess

import pytest
import workers

from switchyard_sdk import TaskFailed

POOLS = ["async", "thread", "process"]


def started(handle):
    """Wait until the handler runs, and return its process."""
    return int(next(handle.progress()).text or 0)


@pytest.mark.parametrize("pool", POOLS)
def test_a_handler_learns_why_it_must_stop(yard, tmp_path, eventually, pool):
    worker, stay = yard.start_worker("workers:app", "--stop-timeout", "0", "--kill-after", "100"), workers.stay_in[pool]
    cancelled = stay.add(str(tmp_path / "cancelled"))
    child = started(cancelled)
    cancelled.cancel()
    with pytest.raises(TaskFailed, match="Timeout"):
        stay.using(timeout=2, max_attempts=1).add(str(tmp_path / "timeout")).result()
    last = stay.add(str(tmp_path / "shutdown"))
    assert (started(last) == child) is (pool != "process")
    worker.terminate()
    assert worker.wait() == 0
    assert {f.name: f.read_text() for f in tmp_path.iterdir()} == {r: r for r in ("cancelled", "timeout", "shutdown")}
    assert (last.info().state, last.info().attempt) == ("ready", 0)


def test_a_handler_that_returns_because_of_a_shutdown_has_not_completed(yard):
    worker, handle = yard.start_worker("workers:app", "--stop-timeout", "1000"), workers.return_early.add()
    started(handle)
    worker.send_signal(signal.SIGINT)
    worker.send_signal(signal.SIGTERM)
    assert (worker.wait(), handle.info().state) == (0, "ready")


@pytest.mark.parametrize(("task", "state"), [(workers.stay_in["thread"], "ready"), (workers.once, "dead")])
def test_only_at_most_once_keeps_an_interrupted_task_from_starting_again(yard, tmp_path, task, state):
    worker = yard.start_worker("workers:app", "--stop-timeout", "0", "--kill-after", "0", "--threads", "1")
    first, second = workers.app.add_many(task.using(max_attempts=1).prepare(str(tmp_path / "f"), False) for _ in "12")
    started(first)
    worker.terminate()
    assert (worker.wait(), first.info().state, second.info().state) == (0, state, "ready")


def test_a_handler_can_use_multiprocessing(yard):
    """Its default start method imports the child's main module again."""
    worker = yard.start_worker("workers:app")
    assert workers.cubes.using(max_attempts=1).add([2, 3]).result() == [8, 27]
    worker.terminate()
    assert worker.wait() == 0


@pytest.mark.parametrize("end", ["cancel", "kill"])
def test_programs_end_with_the_handler_that_started_them(yard, tmp_path, end):
    worker = yard.start_worker("workers:app")
    os.mkfifo(pipe := tmp_path / "pipe")
    handle = workers.run_program.add(str(pipe))
    with pipe.open() as output:
        started(handle)
        handle.cancel() if end == "cancel" else worker.kill()
        assert output.read() == ""  # Its last writer is gone.


def test_the_default_timeout_kills_what_ignores_it(yard, tmp_path):
    yard.start_worker("workers:app", "--default-timeout", "300ms", "--kill-after", "0")
    with pytest.raises(TaskFailed, match=r"Timeout.* 0\.3s"):
        workers.stay_in["thread"].using(max_attempts=1).add(str(tmp_path / "f"), polite=False).result()
    assert workers.double.add(1).result() == 2


def test_a_stuck_task_with_a_key_is_killed_without_the_usual_grace(yard, tmp_path, eventually):
    yard.start_worker("workers:app", "--kill-after", "1000")
    child = workers.pid.add().result()
    workers.stay_in["thread"].using(key="k", timeout=2, max_attempts=1).add(str(tmp_path / "f"), polite=False)
    assert eventually(lambda: workers.pid.add().result() != child)


def test_a_blocked_loop_gives_back_the_tasks_that_it_cannot_start(yard, tmp_path, eventually):
    yard.start_worker("workers:app")
    blocked = started(workers.stay_async.add(str(tmp_path / "a"), polite=False))
    second = workers.stay_async.add(str(tmp_path / "b"))
    eventually(lambda: second.info().state == "leased")
    yard.start_worker("workers:app")
    assert started(second) != blocked
    assert second.info().attempt == 1


def test_a_slow_pool_hoards_nothing(yard, tmp_path, eventually):
    handles = workers.app.add_many(workers.stay_in["thread"].prepare(str(tmp_path / "f")) for _ in range(10))
    yard.start_worker("workers:app", "--threads", "2", "--processes", "2")
    for handle in handles[:4]:
        started(handle)
    assert workers.app.queues.describe("default").counts.leased == 4


@pytest.mark.parametrize(
    ("flags", "megabytes", "each"), [(["--max-tasks", "2"], 0, 2), (["--max-memory", "90MiB"], 100, 1)]
)
def test_processes_are_recycled(yard, flags, megabytes, each):
    yard.start_worker("workers:app", "--threads", "1", *flags)
    pids = [workers.pid.add(megabytes).result() for _ in range(4)]
    assert [pids.count(pid) for pid in pids] == [each] * 4


def test_a_memory_limit_allows_twice_the_processes_and_kills_no_task(yard, tmp_path):
    worker = yard.start_worker("workers:app", "--max-memory", "90MiB", stderr=subprocess.PIPE, text=True)
    slow = []
    for _ in range(2):
        slow.append(workers.await_pid.add(str(tmp_path / "go")))
        assert started(slow[-1]) == workers.pid.add(100).result()
    assert any("waits for tasks to end" in line and slow[0].id in line for line in worker.stderr)
    waiting = workers.pid.add()
    with pytest.raises(TimeoutError):
        waiting.result(timeout=0.5)

    (tmp_path / "go").touch()  # Now the old processes need a new one.
    assert [handle.result() for handle in slow] == [waiting.result()] * 2
    assert [handle.info().attempt for handle in slow] == [1, 1]


@pytest.mark.parametrize(
    ("flags", "share"), [(["-Q", "a=3,b"], range(55, 91)), (["-Q", "a,b", "--strict-order"], range(90, 101))]
)
def test_queues_share_a_worker(yard, tmp_path, flags, share):
    file = tmp_path / "notes"
    handles = workers.app.add_many(workers.note.using(queue=q).prepare(str(file)) for q in "ba" for _ in range(100))
    yard.start_worker("workers:app", "--threads", "1", *flags)
    workers.app.results(handles[100:])
    assert file.read_text().split()[:100].count("a") in share


def test_schedules_that_leave_the_code_are_pruned(yard, eventually):
    def schedules():
        return {s["name"]: "omittedAt" in s for s in workers.app.queues.schedules()}

    old = yard.start_worker("workers:app", env={"SCHEDULE": "old"})
    eventually(lambda: schedules() == {"old": False})
    fired = workers.app.queues.run_schedule("default", "old")
    yard.advance(0)
    assert fired.result() == 42
    old.kill()
    yard.start_worker("workers:app", env={"SCHEDULE": "new"})
    eventually(lambda: schedules() == {"old": True, "new": False})
    yard.advance(600)
    yard.start_worker("workers:app", env={"SCHEDULE": "new"})
    eventually(lambda: schedules() == {"new": False})


def test_reload_follows_the_code_through_a_syntax_error(yard, app, tmp_path, eventually):
    def save(version, body):
        (tmp_path / "new").write_text(f"import switchyard_sdk\napp = switchyard_sdk.App()\n@app.task\n{body}\n")
        os.utime(tmp_path / "new", (version, version))
        (tmp_path / "new").rename(tmp_path / "live.py")

    log = tmp_path / "log"
    save(1, "def first(): return 1")
    with log.open("wb") as output:
        yard.start_worker("live", "--reload", cwd=tmp_path, stderr=output)
    assert app.remote(kind="first")(lambda: ...).add().result() == 1
    save(2, "def (")
    eventually(lambda: "SyntaxError" in log.read_text())
    save(3, "def second(): return 2")
    assert app.remote(kind="second")(lambda: ...).add().result() == 2


@pytest.mark.parametrize(
    ("arguments", "code", "problem"),
    [
        (["nowhere:app"], 1, "there is no module 'nowhere'"),
        (["workers:ap"], 1, "try workers:app"),
        (["workers:App"], 1, "has no tasks"),
        (["workers:app", "-Q", "_reserved"], 1, "INVALID_QUEUE_NAME"),
        (["workers:app", "--address", "redis://localhost"], 1, "is not HOST:PORT"),
        (["workers:app", "-Q", "a:3"], 2, "mail=3"),
        (["workers:app", "--threads", "0"], 2, "from 1 to"),
        (["workers:app", "--max-memory", "512"], 2, "with a unit"),
    ],
)
def test_a_worker_that_cannot_work_says_why(yard, arguments, code, problem):
    worker = yard.start_worker(*arguments, stderr=subprocess.PIPE)
    output = worker.communicate()[1].decode()
    assert worker.returncode == code
    assert problem in output
    assert "Traceback" not in output


def test_logs_can_be_json(yard):
    worker = yard.start_worker("workers:app", "--log-format", "json", stderr=subprocess.PIPE)
    handle = workers.note.using(max_attempts=1).add("/")
    with pytest.raises(TaskFailed, match="IsADirectoryError"):
        handle.result()
    worker.terminate()
    lines = [json.loads(line) for line in worker.communicate()[1].splitlines()]
    assert [line["task"] for line in lines if line["level"] == "ERROR"] == [handle.id]


def test_small_completions_ride_on_polls(yard):
    def calls(method):
        metrics = workers.app.client.transport.request("GET", "/metrics").decode()
        return sum(map(int, re.findall(rf'switchyard_frontend_requests_total{{.*{method}".*}} (\d+)', metrics)))

    sizes = [1] * 10 + [5000] + [1] * 9
    handles = workers.app.add_many(workers.letters.using(queue="rides").prepare(size) for size in sizes)
    worker = yard.start_worker("workers:app", "--threads", "1", "--queues", "rides")
    assert [len(handle.result()) for handle in handles] == sizes
    worker.terminate()
    assert worker.wait() == 0
    assert 1 <= calls("CompleteTasks") <= 4
    assert calls("PollTasks") <= 30
