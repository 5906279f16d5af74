"""Cancelling, purging, redriving and finding runs."""

from test_steps import point, start

from switchyard_sdk import current_job


def test_a_failure_handler_can_follow_a_cancellation(app, yard):
    causes = []
    undo = app.task(kind="undo")(lambda: causes.append(current_job().failed.cause))
    start(app, lambda steps: None, on_failure=undo, on_cancel=True).cancel()
    yard.drain()
    assert causes == ["cancelled"]


def test_a_redrive_can_skip_handled_failures(app, yard):
    handled = start(app, lambda steps: point(-1), on_failure=app.task(kind="undo")(lambda: None))
    start(app, lambda steps: point(-1))
    yard.drain(allow_dead=True)
    assert app.queues.redrive("default", skip_handled=True) == 1
    info = handled.info()
    assert info.failure_handled
    assert app.handle("default", info.failure_handler.id).info().failed_task.id == handled.id


def test_a_started_run_is_found_by_its_step_and_can_outlast_a_purge(app, yard):
    started = start(app, lambda steps: steps.receive("approved"))
    yard.drain()
    start(app, lambda steps: None)
    assert [(task.id, task.step) for task in app.queues.tasks("default", step="appr*")] == [(started.id, "approved")]
    assert app.queues.purge("default", keep_started=True) == 1
    assert started.info().state == "held"


def test_a_rerun_can_start_from_a_step(app, yard):
    ran = []
    handle = start(app, lambda steps: [steps.run(name, ran.append, name) for name in "ab"])
    yard.drain()
    handle.rerun(from_step="b")
    yard.drain()
    assert ran == ["a", "b", "b"]


def test_a_queue_can_limit_dead_runs(app):
    app.queues.create("dead")
    app.queues.create("q", dead_letter_queue="dead", limit_dead_runs=True)
    assert app.queues.describe("q").details["queue"]["config"]["limitDeadRuns"]


def test_a_message_wins_its_race_again_after_a_late_redrive(app, yard):
    broken = True

    def chat(steps):
        first = steps.first(steps.waits.sleep("silence", 60), steps.waits.next_message("turn", "say"))
        if broken:
            point(-1)
        return first[0]

    handle = start(app, chat)
    yard.drain(skip_delays=False)
    handle.send("say", 1)
    yard.drain(allow_dead=True)
    yard.advance(120)
    broken = False
    handle.redrive_from("turn")
    yard.drain()
    assert handle.result() == "turn"


def test_a_list_can_leave_out_children(app, yard):
    @app.remote(queue="default")
    def elsewhere() -> None: ...

    caller = start(app, lambda steps: steps.gather("all", [elsewhere.using(delay=86400).prepare()]))
    yard.drain(skip_delays=False)
    assert len(list(app.queues.tasks("default"))) == 2
    assert [task.id for task in app.queues.tasks("default", no_children=True)] == [caller.id]
