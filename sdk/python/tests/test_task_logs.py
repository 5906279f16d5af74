import logging

import pytest
import workers

from switchyard_sdk import TaskFailed, current_job


def test_a_log_leaves_out_replayed_lines_and_is_read_from_a_cursor(app, yard):
    @app.task
    def chatty():
        job = current_job()
        job.log("once")
        job.log("never", level=logging.DEBUG)
        logging.getLogger("shop").warning("each %s", "time")
        job.steps.sleep("nap", 60)
        job.steps.run("last", job.log, "100%\ud800")

    handle = chatty.add()
    yard.drain(task_logs=True)
    expected = [("once", "info", ""), *[("each time", "warn", "")] * 2, ("100%\\ud800", "info", "last")]
    assert [(line.text, line.level, line.step) for line in handle.log()] == expected
    assert [[line.number for line in handle.log(cursor)] for cursor in (2, -1, 4)] == [[3, 4], [4], []]
    quiet = chatty.add()
    yard.drain()
    assert list(quiet.log()) == []


def test_a_flood_drops_the_oldest_lines_and_counts_them(app, yard):
    @app.task
    def flood():
        for i in range(100):
            current_job().log(f"{'é' * 10_000} {i}")

    handle = flood.add()
    yard.drain(task_logs=True)
    lines = list(handle.log())
    assert 0 < lines[0].dropped == 100 - len(lines)
    assert lines[-1].text.endswith("é 99")


def test_steps_and_the_last_line_survive_a_crash(yard):
    yard.start_worker("workers:app", "--task-logs")
    handle = workers.last_words.add()
    assert [(line.text, line.attempt) for line in handle.log(follow=True)] == [("step", 1), ("bye", 1), ("bye", 2)]
    with pytest.raises(TaskFailed, match="WorkerCrashed"):
        handle.result()
