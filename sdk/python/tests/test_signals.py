"""A signal reaches only the wait that it was meant for, and its sender learns what has become of it."""

import asyncio
import re

import pytest

from switchyard_sdk import App, NotRetryable, ServerError, Signaled, TaskFailed, current_job

DAY = 86400


@pytest.fixture
def links():
    return []


@pytest.fixture
def agent(yard, codecs, links):
    @App(value_codecs=codecs).task
    def agent(decisions: list[bool | None]) -> list[bool | None]:
        steps = current_job().steps
        steps.run("ask", links.append, steps.address("approve it"))
        decisions.append(steps.receive("approve it", bool, timeout=DAY))
        steps.next_message("next", "next")
        if len(decisions) < 2:
            steps.continue_as_new(decisions)
        return decisions

    handle = agent.add([])
    yard.drain(agent.app)
    return handle


def go_on(yard, handle):
    handle.send("next")
    yard.drain(handle._app)


def test_an_address_takes_one_answer(yard, agent, links):
    assert re.fullmatch(r"[\w.-]+", links[0])
    assert agent.answer(links[0], True) == Signaled(state="held", received=True)
    assert agent.answer(links[0], True).already_sent
    with pytest.raises(ServerError, match="SIGNAL_EXISTS"):
        agent.answer(links[0], False)


def test_a_second_click_on_an_old_link_approves_nothing(yard, agent, links):
    agent.answer(links[0], True)
    go_on(yard, agent)
    again = agent.answer(links[0], True)
    assert (again.already_sent, again.received) == (True, False)
    assert asyncio.run(agent.answer_async(links[1], False)).received
    go_on(yard, agent)
    assert agent.result(0) == [True, False]


def test_a_late_signal_is_reported_and_does_not_outlast_the_journal(yard, agent, links, caplog):
    yard.drain(agent._app, time_out_waits=True)
    assert not agent.answer(links[0], True)
    assert agent.signal("approve it", True).late
    assert f'"approve it" to task {agent.id} is late' in caplog.text
    caplog.clear()
    go_on(yard, agent)
    assert "discarded" in caplog.text
    yard.drain(agent._app, time_out_waits=True)
    go_on(yard, agent)
    assert agent.result(0) == [None, None]
    assert all(agent.answer(link, True).late for link in links)


def test_a_redrive_from_a_step_makes_its_links_late(yard, agent, links):
    agent.redrive_from("ask")
    yard.drain(agent._app)
    assert agent.answer(links[0], True).late
    assert agent.answer(links[1], True).received


def test_an_address_and_a_name_are_not_confused(yard, agent, links, caplog):
    for wrong in "approve it", "":
        with pytest.raises(ServerError, match="INVALID_STEP"):
            agent.answer(wrong, True)
    assert not agent.signal(links[0], True).received
    assert "needs handle.answer" in caplog.text


def test_an_early_answer_is_kept_for_its_wait(yard, app, links):
    @app.task
    def choose():
        steps = current_job().steps
        steps.run("ask", links.extend, [steps.address("choice", "yes"), steps.address("choice", signal="no")])
        steps.sleep("think", DAY)
        return steps.receive_any("choice", iter(["yes", "no"]))

    handle = choose.add()
    yard.drain(skip_delays=False)
    early = handle.answer(links[1], 7)
    assert (early.received, early.late) == (False, False)
    assert [step.addressee for step in handle.steps() if step.type == "signal"] == ["choice"]
    yard.drain()
    assert handle.result(0) == ["no", 7]


def test_a_reminder_loop_still_receives_a_late_signal(yard, app):
    @app.task
    def remind():
        steps = current_job().steps
        steps.receive_any("first", ["paid"], timeout=DAY)
        steps.receive("reminded")
        return steps.receive_any("second", ["paid"], timeout=DAY)

    handle = remind.add()
    yard.drain(time_out_waits=True)
    assert handle.signal("paid", 5).late
    handle.signal("reminded")
    yard.drain()
    assert handle.result(0) == ["paid", 5]


async def race_with_first(steps):
    await steps.first_async(steps.waits.receive("approve"), steps.waits.sleep("deadline", DAY))


async def race_with_timeout(steps):
    try:
        await asyncio.wait_for(steps.receive_async("approve"), DAY)
    except TimeoutError:
        return


@pytest.mark.parametrize("race", [race_with_first, race_with_timeout])
@pytest.mark.parametrize("addressed", [False, True])
def test_a_signal_that_has_lost_a_race_while_no_worker_ran_is_late(yard, app, links, race, addressed):
    @app.task(max_attempts=1)
    async def run():
        steps = current_job().steps
        links.append(steps.address("approve"))
        await race(steps)
        await steps.sleep_async("after", 1)

    handle = run.add()
    yard.drain(skip_delays=False)
    yard.advance(2 * DAY)
    assert (handle.answer(links[0]) if addressed else handle.signal("approve")).late
    yard.drain()
    assert handle.result(0) is None
    assert {step.name: step.state for step in handle.steps() if step.type == "receive"} == {"approve": "abandoned"}


def test_a_signal_that_may_have_lost_a_race_of_the_handlers_own_is_contested(yard, app):
    @app.task
    async def run():
        steps = current_job().steps
        waits = [steps.receive_async("approve"), steps.sleep_async("deadline", DAY)]
        await asyncio.wait(map(asyncio.create_task, waits), return_when=asyncio.FIRST_COMPLETED)

    handle = run.add()
    yard.drain(skip_delays=False)
    yard.advance(2 * DAY)
    assert handle.signal("approve").contested


@pytest.mark.parametrize(
    ("wait", "problem"),
    [
        (lambda steps: steps.receive_any("ask", ["yes", "no"]), "does not wait"),
        (lambda steps: steps.next_message("ask", "ask"), "only a wait for a signal"),
    ],
)
def test_an_address_that_its_wait_would_not_hear_is_an_error(yard, app, wait, problem):
    @app.task
    def run():
        steps = current_job().steps
        steps.address("ask")
        wait(steps)

    handle = run.add()
    yard.drain(allow_dead=True)
    with pytest.raises(TaskFailed, match=problem):
        handle.result(0)


def test_a_direct_call_has_addresses():
    @App(strict=True).task
    def run(name: str) -> str:
        return current_job().steps.address(name)

    assert run("ask").endswith(".YXNr")
    with pytest.raises(NotRetryable, match="a name is"):
        run("")


def test_code_that_passes_on_the_result_of_a_signal_as_none_still_works(yard, app):
    target = app.remote(kind="target", queue="elsewhere")(lambda: None).add()

    @app.task(max_attempts=1)
    def notify() -> None:
        current_job().steps.run("first", target.signal, "first")
        return target.signal("second")

    handle = notify.add()
    yard.drain(restart_after_steps=True)
    assert handle.result(0) is None
