"""No accepted message is quietly left unread."""

import asyncio

import pytest

from switchyard_sdk import App, ServerError, ServerTooOld, current_job


def own_handle():
    job = current_job()
    return job._app.handle(job.queue, job.id)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_message_that_comes_during_the_last_step_is_read(yard, codecs, restarts, caplog):
    app = App(value_codecs=codecs)

    @app.task
    def digest(read: list[str]) -> list[str]:
        steps = current_job().steps
        while message := steps.next_message(f"event {len(read)}", "event", str, timeout=60):
            read.append(message.value)
        steps.run("mail", lambda: own_handle().send("event", "late", id="once").unread)
        if not steps.try_finish("finish"):
            steps.continue_as_new(read)
        with pytest.raises(ServerError, match="TASK_FINISHING"):
            own_handle().send("event", "too late")
        return read

    handle = digest.add([])
    handle.send("event", "early")
    yard.drain(app, time_out_waits=True, restart_after_steps=restarts)
    assert handle.result(0) == ["early", "late"]
    assert "unread" not in caplog.text


@pytest.mark.parametrize("restarts", [False, True])
def test_a_message_that_an_ignored_wait_has_consumed_counts_as_unread(yard, app, restarts):
    @app.task(max_attempts=1)
    async def run():
        steps = current_job().steps
        waits = [steps.next_message_async("ignored", "say"), steps.receive_async("stop")]
        await asyncio.wait(map(asyncio.create_task, waits), return_when=asyncio.FIRST_COMPLETED)
        first = await steps.try_finish_async("first")
        message = await steps.next_message_async("read", "say")
        await steps.sleep_async("pause", 60)
        return first, message.value, await steps.try_finish_async("second")

    handle = run.add()
    yard.drain()
    handle.signal("stop")
    assert handle.send("say", "hello").received
    yard.drain(restart_after_steps=restarts)
    assert handle.result(0) == [False, "hello", True]


def test_waiting_for_what_finishing_has_abandoned_is_an_error(yard, app):
    @app.task(max_attempts=1)
    async def run():
        steps = current_job().steps
        reader = asyncio.create_task(steps.next_message_async("read", "say"))
        await steps.sleep_async("pause", 60)
        await steps.try_finish_async("finish")
        await reader

    handle = run.add()
    yard.drain(allow_dead=True)
    assert "try_finish has abandoned it" in handle.info().last_error


@pytest.mark.parametrize("batch", [False, True])
def test_a_completion_with_unread_messages_is_logged(yard, app, batch, caplog):
    task = app.batch_task(kind="deaf")(lambda items: None) if batch else app.task(kind="deaf")(lambda n: None)
    handle = task.add(1)
    handle.send("say")
    yard.drain()
    assert f"{handle.id} has completed with unread messages: 1" in caplog.text


def test_a_worker_logs_unread_messages(yard, tmp_path, eventually):
    (tmp_path / "deaf.py").write_text("from switchyard_sdk import App\napp = App()\napp.task(kind='deaf')(lambda: 1)")
    handles = [App().remote(kind="deaf")(lambda: 1).add() for _ in range(20)]
    for handle in handles:
        handle.send("say")
    log = tmp_path / "log"
    with log.open("w") as output:
        yard.start_worker("deaf:app", "--processes=1", "--threads=1", cwd=tmp_path, stdout=output, stderr=output)
    eventually(lambda: all(f"{handle.id} has completed with unread" in log.read_text() for handle in handles))


def test_finishing_needs_the_servers_feature(yard, app, hide_feature):
    hide_feature("finish_steps")
    app.task(kind="run", max_attempts=1)(lambda: current_job().steps.try_finish("finish")).add()
    [attempt] = yard.drain(allow_dead=True)
    assert ServerTooOld.__name__ in attempt.error.type


def test_a_direct_call_can_always_finish():
    assert App(strict=True).task(kind="run")(lambda: current_job().steps.try_finish("finish"))() is True
