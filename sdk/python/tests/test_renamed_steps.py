"""A renamed step keeps its entry, its idempotency key and its address, whichever code runs."""

import asyncio

import pytest

from switchyard_sdk import App, NotRetryable, StepFailed, TaskFailed, current_job

VERBS = "charge", "nap", "approve", "read", "pack", "mail", "finish"


def version(effects, codecs=(), prefix="", declares=True):
    """Return an app whose task has every type of step, with a pause before each."""
    app = App(value_codecs=codecs)
    child = app.task(kind="child")(lambda what: effects.append(what) or what)

    @app.task(max_attempts=1)
    def order():
        steps = current_job().steps
        charge, nap, approve, read, pack, mail, finish = names = [prefix + verb for verb in VERBS]
        if prefix and declares:
            for name, verb in zip(names, VERBS, strict=True):
                steps.renamed(name, was=verb)
        key = steps.key(charge)
        steps.run(charge, effects.append, key)
        steps.receive("pause 1")
        steps.sleep(nap, 60)
        steps.run("ask", effects.append, steps.address(approve))
        winner, approved = steps.first(steps.waits.receive(approve, bool), steps.waits.receive("stop"))
        said = steps.next_message(read, "say").value
        packed = steps.gather(pack, [child.prepare("pack")])
        steps.add(mail, child.prepare("mail"))
        finished = steps.try_finish(finish)
        steps.receive("pause 2")
        return key, winner == approve, approved, said, packed, finished

    return app


@pytest.mark.parametrize("turns", ["oooon", "onnnn", "nnnnn", "nonon", "onono", "nnnno"])
def test_old_and_new_code_can_take_turns(yard, codecs, turns):
    effects = []
    apps = {"o": version(effects, codecs), "n": version(effects, codecs, "new ")}
    handle = apps["o"].tasks["order"].add()
    events = [
        lambda: None,
        lambda: handle.signal("pause 1"),
        lambda: handle.answer(effects[1], True),
        lambda: handle.send("say", "hello"),
        lambda: handle.signal("pause 2"),
    ]
    for turn, event in zip(turns, events, strict=True):
        event()
        yard.drain(apps[turn])
    assert handle.result(0) == [effects[0], True, True, "hello", ["pack"], True]
    assert effects[2:] == ["pack", "mail"]
    assert not handle.info().run.worker_warnings
    first = handle.steps()[0]
    assert (first.name, first.former_name) == (("new charge", "charge") if turns[0] == "n" else ("charge", ""))


def test_a_server_without_the_feature_gets_the_former_name(yard, hide_feature):
    hide_feature("renamed_steps")
    app = version([], prefix="new ")
    handle = app.tasks["order"].add()
    yard.drain(app)
    assert (handle.steps()[0].name, handle.steps()[0].former_name) == ("charge", "")


def test_a_rename_without_a_declaration_shows_on_the_task(yard):
    def deploy(name):
        def run():
            current_job().steps.run(name, int)
            current_job().steps.receive("go")

        return App().task(run)

    old = deploy("charge")
    handle = old.add()
    yard.drain(old.app)
    handle.signal("go")
    yard.drain(deploy("pay").app)
    [warning] = handle.info().run.worker_warnings
    assert 'step "charge"' in warning


@pytest.mark.parametrize("signal", ["old", "new"])
def test_a_new_wait_takes_the_signal_of_either_name(yard, app, signal):
    @app.task
    def run():
        steps = current_job().steps
        steps.renamed("new", was="old")
        return steps.receive("new", set[int]) == {1}

    handle = run.add()
    yard.drain()
    assert handle.signal(signal, [1]).received
    yard.drain()
    assert handle.result(0)


def test_a_timeout_around_a_renamed_step_keeps_its_deadline(yard):
    def deploy(name):
        async def run():
            steps = current_job().steps
            if name != "old":
                steps.renamed(name, was="old")
            try:
                await asyncio.wait_for(steps.receive_async(name), 3600)
            except TimeoutError:
                return "expired"

        return App().task(run)

    old = deploy("old")
    handle = old.add()
    yard.drain(old.app)
    yard.advance(3601)
    yard.drain(deploy("new").app)
    assert handle.result(0) == "expired"


def test_a_failure_has_the_handlers_name_and_a_redrive_the_entrys(yard):
    seen = []

    def decline():
        raise NotRetryable("declined")

    def deploy(name, fn):
        def run():
            steps = current_job().steps
            if name != "old":
                steps.renamed(name, was="old")
            try:
                return steps.run(name, fn)
            except StepFailed as failure:
                seen.append(failure.step)
                steps.receive("go")
                raise

        return App().task(run)

    old = deploy("old", decline)
    handle = old.add()
    yard.drain(old.app)
    handle.signal("go")
    new = deploy("new", lambda: "paid")
    yard.drain(new.app, allow_dead=True)
    assert seen == ["old", "new"]
    handle.redrive_from("old")
    yard.drain(new.app)
    assert handle.result(0) == "paid"


MISTAKES = {
    "used already": lambda steps: (steps.key("new"), steps.renamed("new", was="old")),
    "before that": lambda steps: (steps.run("old", int), steps.renamed("new", was="old")),
    "one former name": lambda steps: (steps.renamed("b", was="a"), steps.renamed("c", was="b")),
    "is the same": lambda steps: steps.renamed("new", was="new"),
    "used twice": lambda steps: (steps.renamed("new", was="old"), steps.run("new", int), steps.run("old", int)),
    "twice|already used": lambda steps: (steps.renamed("b", was="a"), steps.run("a", int), steps.run("b", int)),
}


@pytest.mark.parametrize("problem", MISTAKES)
def test_a_late_or_conflicting_declaration_is_an_error(yard, problem):
    task = App(strict=True).task(kind="run")(lambda: MISTAKES[problem](current_job().steps))
    handle = task.add()
    yard.drain(task.app, allow_dead=True)
    with pytest.raises(TaskFailed, match=problem) as failure:
        handle.result(0)
    assert failure.value.type == "InvalidStep"
    with pytest.raises(NotRetryable, match=problem):
        task()
