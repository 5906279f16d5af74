"""Django keeps its state in globals, so each test is a program in a project of its own."""

import re
import subprocess
import sys
import textwrap

import django
import pytest
import snippets

SETTINGS = """
SECRET_KEY = "test"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}
LONG = "a-queue-whose-name-does-not-fit-into-an-id"
TASKS["default"]["QUEUES"].append(LONG)
"""

TASKS = """
import json, os, time
from asgiref.sync import sync_to_async
from django.core.cache import caches
from django.db import connection
from switchyard_sdk.django import get_app
from switchyard_sdk.django._api import signals

@task
def divide(a, b=1):
    return a / b

@task(takes_context=True, max_attempts=3)
async def second_try(context):
    if context.attempt == 1:
        json.loads("")
    return context.task_result.id

@task
async def nap():
    await current_job().steps.sleep_async("nap", 60)
    return await current_job().steps.run_async("query", sync_to_async(lambda: connection.vendor))

@task
def odd():
    return object()

@get_app().task
def connected() -> bool:
    was = connection.connection is not None
    connection.ensure_connection()
    return was

@get_app().task(queue="unlisted")
async def connected_async() -> bool:
    return await sync_to_async(connected.fn)()

@get_app().task
async def in_transaction() -> bool:
    return await sync_to_async(lambda: connection.in_atomic_block)()

@get_app().task
def cache_uses() -> int:
    caches["default"].uses = getattr(caches["default"], "uses", 0) + 1
    return caches["default"].uses

@task(queue_name="mail")
def mourn(how):
    return [how, current_job().failed.type]

@task(on_failure=mourn, pool="process")
def doomed(how):
    os._exit(3) if how == "crash" else time.sleep(600)

def record(task_result, **_):
    with open("finished", "a") as file:
        print(task_result.task.name, task_result.status, task_result._return_value, file=file)

signals.task_finished.connect(record)
"""

PRELUDE = """
import datetime, json, time, pytest
from django.db import transaction
from django.utils import timezone
from shop.tasks import *
from switchyard_sdk.django._api import TaskResultDoesNotExist, signals, task_backends
from switchyard_sdk.testing import Yard

def finished(result):
    while not result.is_finished:
        time.sleep(0.02)
        result.refresh()
    return result
"""


@pytest.fixture
def manage(yard, tmp_path):
    snippets.save("docs/python/python-frameworks.md", tmp_path)
    settings, tasks = tmp_path / "settings.py", tmp_path / "shop/tasks.py"
    settings.write_text(settings.read_text() + SETTINGS)
    snippets.save("docs/python/python-steps.md", tmp_path / "steps")
    source = tasks.read_text() + (tmp_path / "steps/shop/tasks.py").read_text() + TASKS
    tasks.write_text(source if django.VERSION >= (6,) else source.replace("django.tasks", "django_tasks"))
    started = []

    def start(*arguments, **popen):
        env = yard.env | {"DJANGO_SETTINGS_MODULE": "settings"}
        started.append(subprocess.Popen([sys.executable, "-m", "django", *arguments], cwd=tmp_path, env=env, **popen))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.wait()


def run(manage, program):
    assert manage("shell", "-v0", "-c", PRELUDE + textwrap.dedent(program)).wait() == 0


def test_the_settings_declare_limits_and_a_task_has_a_cost(manage, tmp_path):
    with open(tmp_path / "settings.py", "a") as settings:
        print('TASKS["default"].setdefault("OPTIONS", {})["limits"] = {"provider": {"tokens": "9k/m"}}', file=settings)
    with open(tmp_path / "shop/tasks.py", "a") as tasks:
        print('@task(cost={"tokens": 20})\ndef chat(): ...', file=tasks)
    program = """
        from switchyard_sdk.django import handle_of, sdk_task
        get_app().queues.create("default", limit="provider")
        assert handle_of(chat.enqueue()).info().cost == {"tokens": 20}
        assert sdk_task(chat).using(cost={"tokens": 5}).add().info().cost == {"tokens": 5}
    """
    run(manage, program)


@pytest.mark.parametrize("header", ["", "from __future__ import annotations"], ids=["lazy", "strings"])
def test_a_task_can_name_types_that_only_a_type_checker_imports(manage, tmp_path, header):
    source = """
        from shop.tasks import task
        from switchyard_sdk.django import batched

        @task
        def double(amount: Decimal) -> Decimal:
            return 2 * amount

        @task
        @batched()
        def triple(items: Sequence[BatchItem[Decimal]]) -> list[Decimal]:
            return [3 * item.payload for item in items]
    """
    (tmp_path / "shop/billing.py").write_text(header + textwrap.dedent(source))
    program = """
        from shop.billing import double, triple
        with Yard() as yard:
            results = [double.enqueue(2), triple.enqueue(2)]
            yard.drain()
            assert [finished(result).return_value for result in results] == [4, 6]
    """
    run(manage, program)


def test_a_worker_runs_tasks_and_results_describe_them(manage):
    worker = manage("switchyard_work", "--threads", "1")
    program = """
        import settings, shop.usage, steps.shop.usage
        good = finished(divide.using(queue_name=settings.LONG, priority=100).enqueue(6, b=4))
        assert (good.return_value, good.attempts, len(good.id) < 64) == (1.5, 1, True)
        assert good.enqueued_at <= good.started_at <= good.finished_at
        again = divide.get_result(good.id)
        assert again.task.priority == 100
        assert (again.args, again.kwargs, again.task.queue_name) == ([6], {"b": 4}, settings.LONG)

        bad = finished(divide.enqueue(1, 0))
        assert (bad.status, [e.exception_class for e in bad.errors]) == ("FAILED", [ZeroDivisionError])
        assert "return a / b" in bad.errors[0].traceback
        assert "the result of shop.tasks.odd" in finished(odd.enqueue()).errors[0].traceback

        retried = finished(second_try.enqueue())
        assert (retried.return_value, retried.attempts) == (retried.id, 2)
        assert retried.errors[0].exception_class is json.JSONDecodeError
        assert [connected.add().result() for _ in range(2)] == [False, False]
        assert [connected_async.add().result() for _ in range(2)] == [False, False]
        assert [cache_uses.add().result() for _ in range(2)] == [1, 2]
        assert get_app().queues.run_schedule("mail", "probe").result() == "sent to ops@example.com"
    """
    run(manage, program)
    worker.terminate()
    assert worker.wait() == 0


def test_signals_and_failure_handlers_tell_what_was_stored(manage, app, tmp_path, eventually):
    with (tmp_path / "settings.py").open("a") as settings:
        settings.write('del TASKS["default"]["OPTIONS"]["name"]')
    (finished := tmp_path / "finished").touch()
    manage("switchyard_work")
    program = """
        doomed.enqueue("crash")
        sdk_task(doomed).using(timeout=3).add("hang")
        sdk_task(divide).using(max_attempts=2).add(1, b=0)
    """
    run(manage, program)
    eventually(lambda: finished.read_text().count("\n") >= 6)
    assert sorted(finished.read_text().splitlines()) == [
        "divide FAILED None",
        "divide READY None",
        *["doomed FAILED None"] * 2,
        "mourn SUCCESSFUL ['crash', 'WorkerCrashed']",
        "mourn SUCCESSFUL ['hang', 'Timeout']",
    ]
    assert [schedule["owner"][:7] for schedule in app.queues.schedules()] == ["django-"]


def test_a_worker_logs_once_and_warns_of_a_schedule_in_another_zone(manage, tmp_path):
    with (tmp_path / "settings.py").open("a") as settings:
        settings.write("""
import switchyard_sdk.worker.main
TIME_ZONE = "America/Chicago"
LOGGING = {
    "version": 1,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "loggers": {"switchyard": {"handlers": ["console"]}},
}
""")
    with (tmp_path / "shop/tasks.py").open("a") as tasks:
        tasks.write("""
get_app().schedule("forgotten", connected.prepare(), cron="30 9 1 1 *")
get_app().schedule("meant", connected.prepare(), cron="30 9 1 1 *", time_zone="UTC")
get_app().schedule("interval", connected.prepare(), every=86400)

@get_app().task(kind="broken", max_attempts=1)
def broken() -> None:
    raise ValueError
""")
    worker = manage("switchyard_work", "--processes", "2", stderr=subprocess.PIPE, text=True)
    run(manage, "pytest.raises(Exception, broken.add().result)")
    worker.terminate()
    output = worker.communicate()[1]
    expected = {"working on": 1, "is dead": 1, "'forgotten' fires in UTC": 1, "'meant'": 0, "'interval'": 0}
    assert {text: output.count(text) for text in expected} == expected, output


def test_a_worker_finds_tasks_in_any_module_of_an_app(manage, tmp_path):
    (tmp_path / "shop/other.py").write_text("from shop.tasks import task\n@task\ndef seven(): return 7")
    (tmp_path / "shop/broken.py").write_text("@task\ndef unused(): pass")
    manage("switchyard_work")
    run(manage, "from shop.other import seven\nassert sdk_task(seven).add().result() == 7")


def test_what_no_worker_could_run_is_refused(manage):
    program = """
        from switchyard_sdk import InvalidArguments
        with pytest.raises(InvalidArguments, match="add it to QUEUES"):
            connected.using(queue="elsewhere").add()
        with pytest.raises(TypeError, match="mourn gets the arguments of shop.tasks.divide"):
            sdk_task(divide).using(on_failure=sdk_task(mourn)).add(1, 2)
    """
    run(manage, program)


def test_with_another_backend_drain_runs_tasks_in_the_transaction_of_the_test(manage, tmp_path):
    package = "django.tasks" if django.VERSION >= (6,) else "django_tasks"
    with (tmp_path / "settings.py").open("a") as settings:
        settings.write(f'TASKS["default"]["BACKEND"] = "{package}.backends.immediate.ImmediateBackend"')
    tasks = tmp_path / "shop/tasks.py"  # That backend takes none of our options.
    tasks.write_text(re.sub(r"@task\(.*", "@task", tasks.read_text()))
    program = """
        with Yard() as yard, transaction.atomic():
            handles = in_transaction.add(), sdk_task(divide).add(6, 3)
            yard.drain()
            assert get_app().results(handles) == [True, 2]
    """
    run(manage, program)


def test_signals_priorities_and_delays(manage):
    program = """
        seen = []
        def note(task_result, **_):
            seen.append((task_result.args[0], str(task_result.status)))
        for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
            signal.connect(note)
        with Yard() as yard:
            divide.using(priority=100, run_after=timezone.now() + datetime.timedelta(days=1)).enqueue(1000)
            for priority in (-51, -1, 0, 50, 51):
                divide.using(priority=priority).enqueue(priority)
            yard.drain()
        assert [n for n, status in seen if status == "SUCCESSFUL"] == [51, 50, 0, -1, -51, 1000]
        assert [status for n, status in seen if n == 0] == ["READY", "RUNNING", "SUCCESSFUL"]
        with Yard() as yard:
            sdk_task(divide).using(max_attempts=2).add(7, 0)
            yard.drain(allow_dead=True)
        assert [status for n, status in seen if n == 7] == ["RUNNING", "READY", "RUNNING", "FAILED"]
    """
    run(manage, program)


def test_only_what_is_committed_is_added(manage):
    program = """
        with Yard() as yard:
            with transaction.atomic():
                kept = welcome.enqueue("kept")
                with pytest.raises(KeyError), transaction.atomic():
                    dropped = welcome.enqueue("dropped")
                    raise KeyError
                assert yard.added() == []
            assert [added.args["args"] for added in yard.added(welcome)] == [["kept"]]
            assert yard.added(divide) == []
            for id in (dropped.id, "", "nonsense", "a/b.mail", kept.id + "x", kept.id.replace("mail", "..")):
                with pytest.raises(TaskResultDoesNotExist):
                    task_backends["default"].get_result(id)
            with pytest.raises(TypeError, match="address"):
                welcome.enqueue()
    """
    run(manage, program)


def test_a_cancelled_task_has_no_result(manage):
    program = """
        with Yard():
            result = welcome.enqueue("cancelled")
            result.refresh()
            task_backends["default"].app.handle("mail", result.id.partition(".")[0]).cancel()
            with pytest.raises(TaskResultDoesNotExist):
                result.refresh()
    """
    run(manage, program)


def test_djangos_own_runner_gets_a_server(manage):
    assert manage("test", "shop.tests").wait() == 0


def test_a_wrong_backend_is_named(manage):
    command = manage("switchyard_work", "--backend", "other", stderr=subprocess.PIPE, text=True)
    assert "CommandError" in command.communicate()[1]


def test_a_wait_does_not_finish_a_task(manage, tmp_path):
    program = """
        with Yard() as yard:
            result = nap.enqueue()
            yard.drain(skip_delays=False)
            result.refresh()
            assert (result.status, result.errors) == ("READY", [])
            yard.drain()
    """
    run(manage, program)
    assert (tmp_path / "finished").read_text() == "nap SUCCESSFUL sqlite\n"


BATCHES = """
import threading
from django.db.backends.signals import connection_created
from shop.tasks import *
from switchyard_sdk.django import batched

opened = []  # This also keeps the collector from closing them.
connection_created.connect(lambda connection, **_: opened.append((threading.current_thread(), connection)), weak=False)
signals.task_started.connect(lambda **_: connection.ensure_connection(), weak=False)

@task
@batched(size=3, wait=3600, retry_singly=True)
def invert(items):
    return [1 / item.payload for item in items]

@task
def timed_step():
    current_job().steps.using(timeout=600).run("query", lambda: connection.ensure_connection())

@task
def still_open():
    return {thread.name: c.connection is not None for thread, c in opened if thread.name.startswith("switchyard-")}
"""


def test_a_bad_row_dies_alone_and_no_thread_leaves_a_connection_open(manage, tmp_path):
    (tmp_path / "shop/visits.py").write_text(BATCHES)
    with (tmp_path / "settings.py").open("a") as settings:
        settings.write('DATABASES["default"]["CONN_MAX_AGE"] = 600')
    manage("switchyard_work", "--threads", "1")
    program = """
        from shop.visits import invert, still_open, timed_step
        results = [invert.enqueue(n) for n in (1, 0, 2)] + [timed_step.enqueue()]
        assert [finished(result).status for result in results] == ["SUCCESSFUL", "FAILED", "SUCCESSFUL", "SUCCESSFUL"]
        left = finished(still_open.enqueue()).return_value
        assert left == {"switchyard-middleware_0": False, "switchyard-step": False}
    """
    run(manage, program)
