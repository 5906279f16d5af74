"""Cancelling by name leaves no task of that name unmentioned."""

import asyncio

import pytest

from switchyard_sdk import InvalidArguments, NotRetryable, Unique, _unique, current_job


@pytest.fixture
def sync(yard, app):
    @app.task(key="ann", unique=Unique("sync", mode="run_again"))
    def sync(fails: bool):
        if fails:
            raise NotRetryable("no")
        current_job().steps.receive("never")

    return sync


@pytest.fixture
def handles(yard, sync):
    """A dead task, a started one, and one that waits for it."""
    dead = sync.add(True)
    yard.drain(allow_dead=True)
    started = sync.add(False)
    yard.drain()
    return dead, started, sync.add(False)


def test_all_unfinished_tasks_of_a_name_are_cancelled(app, sync, handles):
    assert app.cancel_unique("default", "sync") == []
    cancelled = sync.cancel_unique("sync")
    states = dict(zip([handle.id for handle in handles], ["dead", "held", "held"], strict=True))
    assert {task.id: task.state for task in cancelled} == states
    assert (cancelled.unsearched_queue, cancelled.more) == ("", False)
    assert {handle.info().state for handle in handles} == {"cancelled"}
    assert not asyncio.run(app.cancel_unique_async("default", "sync", key="ann"))


def test_dead_letters_are_cancelled_too(yard, app, sync):
    app.queues.create("letters")
    app.queues.create("default", dead_letter_queue="letters")
    sync.add(True)
    yard.drain(allow_dead=True)
    yard.advance(1)
    assert [(task.queue, task.state) for task in sync.cancel_unique("sync")] == [("letters", "dead")]


def test_more_tasks_than_one_answer_holds_are_cancelled(yard, sync):
    for _ in range(105):
        sync.add(True)
        yard.drain(allow_dead=True)
    assert len(sync.cancel_unique("sync")) == 105


def test_cancelling_a_found_task_names_the_others(sync, handles, caplog):
    found = sync.find("sync")
    assert found.cancel()
    [warning] = [text for text in caplog.messages if "cancel_unique" in text]
    for handle in handles:
        assert (f"default/{handle.id}" in warning) == (handle.id != found.id)


def test_cancelling_the_only_task_of_a_name_is_quiet(app, sync, caplog):
    sync.add(False)
    assert app.find("default", "sync", key="ann").cancel()
    assert not caplog.messages


def test_a_cancel_succeeds_even_if_the_others_cannot_be_listed(sync, handles, monkeypatch):
    monkeypatch.setattr(_unique, "_post", lambda *args, **kwargs: 1 / 0)
    assert sync.find("sync").cancel()


def test_an_empty_name_is_refused(app):
    with pytest.raises(InvalidArguments):
        app.cancel_unique("default", "")
