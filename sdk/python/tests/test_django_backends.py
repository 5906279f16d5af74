"""Projects with several backends."""

import pytest
import test_django
from test_django import run

manage = test_django.manage

SETTINGS = """
TASKS["bulk"] = {**TASKS["default"], "QUEUES": ["bulk", "default"]}
TASKS["unlisted"] = {**TASKS["default"], "QUEUES": []}
import os
# The same server, in another spelling.
TWICE = ",".join([os.environ["SWITCHYARD_ADDRESS"]] * 2)
TASKS["bulk"]["OPTIONS"] = {**TASKS["default"].get("OPTIONS", {}), "address": TWICE}
import django
PACKAGE = "django.tasks" if django.VERSION >= (6,) else "django_tasks"
TASKS["inline"] = {"BACKEND": PACKAGE + ".backends.immediate.ImmediateBackend"}
"""

TASKS = """
@task(takes_context=True)
def where(context):
    return [context.task_result.backend, os.environ["DJANGO_TASKS_BACKEND"]]

@task(backend="inline")
def inline():
    return "done"
"""


@pytest.fixture(autouse=True)
def backends(manage, tmp_path):
    for name, text in ("settings.py", SETTINGS), ("shop/tasks.py", TASKS):
        with (tmp_path / name).open("a") as file:
            file.write(text)


def test_a_worker_runs_what_is_sent_to_its_backend_and_leaves_the_rest(manage):
    manage("switchyard_work", "--backend", "bulk", "--threads", "1", "--enforce-concurrency")
    producer = """
        from switchyard_sdk.django import handle_of
        left = where.enqueue()
        sent = where.using(backend="bulk", queue_name="bulk").enqueue()
        assert handle_of(sent).result(120) == ["bulk", "bulk"]
        assert handle_of(inline.using(backend="bulk").enqueue()).result(120) == "done"
        left.refresh()
        assert left.status == "READY"
        with open("id", "w") as file:
            file.write(sent.id)
    """
    run(manage, producer)
    reader = """
        result = task_backends["bulk"].get_result(open("id").read())
        result.refresh()
        assert (result.status, result.backend) == ("SUCCESSFUL", "bulk")
    """
    run(manage, reader)


def test_a_queue_in_which_the_other_backend_may_not_run_it_warns(manage):
    program = """
        import unittest
        with unittest.TestCase().assertLogs("switchyard") as logs:
            where.using(backend="unlisted", queue_name="rare").enqueue()
            where.using(backend="bulk", queue_name="bulk").enqueue()
            where.using(backend="bulk").enqueue()
        assert "add it to QUEUES" in logs.output[0]
        assert "different queues or namespaces" in "".join(logs.output)
    """
    run(manage, program)
