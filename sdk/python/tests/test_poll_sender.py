"""A worker that stops leaves no poll behind."""

import pytest

from switchyard_sdk import Unavailable
from switchyard_sdk._transport._pool import Interrupt
from switchyard_sdk.worker.poll_sender import PollSender


@pytest.mark.parametrize("stopped", ["all", "its interrupt"])
def test_a_poll_whose_thread_starts_after_the_stop_takes_no_task(app, stopped):
    @app.task(max_attempts=1)
    def fragile():
        pass

    handle = fragile.add()
    sender = PollSender(app._client.transport)
    interrupt = Interrupt()
    if stopped == "all":
        sender.abandon_open()
    else:
        interrupt.fire()
        sender.abandon_open(interrupt)

    with pytest.raises(Unavailable, match="polling has stopped"):
        sender.send("default", {}, 0, interrupt)
    assert handle.info().state == "ready"


def test_stopping_one_interrupt_leaves_the_other_polls(app):
    @app.task
    def plain():
        pass

    handle = plain.add()
    sender = PollSender(app._client.transport)
    interrupt = Interrupt()
    interrupt.fire()
    sender.abandon_open(interrupt)
    assert [task.id for task in sender.send("default", {}, 0, Interrupt()).tasks] == [handle.id]
