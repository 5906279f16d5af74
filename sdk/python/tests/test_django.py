"""Django keeps its state in globals, so each test is a program in a project of its own."""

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
import json
from django.db import connection
from switchyard_sdk.django import get_app

@task
def divide(a, b=1):
    return a / b

@task(takes_context=True, max_attempts=3)
async def second_try(context):
    if context.attempt == 1:
        json.loads("")
    return context.task_result.id

@task
def odd():
    return object()

@get_app().task
def connected() -> bool:
    was = connection.connection is not None
    connection.ensure_connection()
    return was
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
    snippets.save("docs/python-frameworks.md", tmp_path)
    settings, tasks = tmp_path / "settings.py", tmp_path / "shop/tasks.py"
    settings.write_text(settings.read_text() + SETTINGS)
    source = tasks.read_text() + TASKS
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


def test_a_worker_runs_tasks_and_results_describe_them(manage):
    worker = manage("switchyard_work", "--threads", "1")
    program = """
        import settings, shop.usage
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
    """
    run(manage, program)
    worker.terminate()
    assert worker.wait() == 0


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
            assert [added.args["args"] for added in yard.added()] == [["kept"]]
            for id in (dropped.id, "", "nonsense", "a/b.mail", kept.id + "x", kept.id.replace("mail", "..")):
                with pytest.raises(TaskResultDoesNotExist):
                    task_backends["default"].get_result(id)
            with pytest.raises(TypeError, match="address"):
                welcome.enqueue()
    """
    run(manage, program)


def test_djangos_own_runner_gets_a_server(manage):
    assert manage("test", "shop.tests").wait() == 0


def test_a_wrong_backend_is_named(manage):
    command = manage("switchyard_work", "--backend", "other", stderr=subprocess.PIPE, text=True)
    assert "CommandError" in command.communicate()[1]
