"""A worker prints each line once, however and whenever the app configures logging."""

import subprocess

import logged
import pytest

from switchyard_sdk import TaskFailed

AT_IMPORT = "none", "basic", "dict", "own handlers", "no propagation", "device", "forward", "queue"
SILENT = "disable", "null", "file", "filter"
LATER = [
    ("force", "start"),
    ("dict", "start"),
    ("own handlers", "start"),
    ("root handler", "handler"),
    ("dict without handlers", "handler"),
    ("dict", "handler"),
]


def read_until(worker, text):
    lines = [worker.stdout.readline()]
    while text not in lines[-1]:
        assert lines[-1], f"the worker has ended without {text!r}: {lines}"
        lines.append(worker.stdout.readline())
    return "".join(lines)


@pytest.mark.parametrize(("setup", "when"), [*((setup, "import") for setup in AT_IMPORT + SILENT), *LATER])
def test_each_line_appears_once(yard, setup, when):
    env = {"LOGGING": setup, "WHEN": when}
    worker = yard.start_worker("logged:app", env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    logged.set_up.add().result()
    failed = logged.fail.add()
    output = read_until(worker, f"fail {failed.id} has failed")
    with pytest.raises(TaskFailed):
        failed.result()
    crashed = logged.crash.add()
    output += read_until(worker, f"crash {crashed.id} has failed")
    worker.terminate()
    output += worker.stdout.read()

    once = ["working on", f"fail {failed.id} has", f"crash {crashed.id} has", "stopping;", "stopped;"]
    expected = dict.fromkeys(once, 1) | {"a line of the app": int(setup not in SILENT)}
    assert {text: output.count(text) for text in expected} == expected, output


def test_a_later_configuration_does_not_end_the_logs_of_tasks(yard):
    yard.start_worker("logged:app", "--task-logs", env={"LOGGING": "force", "WHEN": "handler"})
    logged.set_up.add().result()
    failed = logged.fail.add()
    with pytest.raises(TaskFailed):
        failed.result()
    assert [line.text for line in failed.log()] == ["a line of the app"]
