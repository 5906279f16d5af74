"""Tests that have a clock of their own."""

import asyncio
import dataclasses
import subprocess
import sys
from datetime import UTC, date, datetime, timedelta

import freezegun
import pytest
import time_machine

from switchyard_sdk import App, current_job
from switchyard_sdk.testing import Yard

DAY = timedelta(days=1)
CLOCKS = {
    "freezegun": freezegun.freeze_time,
    "time-machine": lambda at: time_machine.travel(datetime.fromisoformat(at).replace(tzinfo=UTC), tick=False),
    "ticking": lambda at: time_machine.travel(datetime.fromisoformat(at).replace(tzinfo=UTC)),
}


@pytest.fixture
def remind():
    @App(strict=True).task
    def remind() -> None: ...

    return remind


@pytest.mark.parametrize(
    ("clock", "today"), [("freezegun", "2001-02-03"), ("time-machine", "2090-01-01"), ("ticking", "1999-12-31")]
)
def test_a_server_starts_at_the_time_of_its_test_and_follows_it(remind, clock, today):
    with CLOCKS[clock](today) as frozen, Yard() as yard:
        tomorrow = remind.using(run_at=datetime.now(UTC) + DAY).add()
        remind.using(delay=2 * DAY).add()
        assert tomorrow.info().added_at.date().isoformat() == today
        assert not yard.drain(skip_delays=False)
        yard.advance(DAY)
        assert len(yard.drain(skip_delays=False)) == 1

        move = frozen.tick if clock == "freezegun" else frozen.shift
        move(DAY)  # The server is there already.
        assert not yard.drain(skip_delays=False)
        move(DAY)
        assert len(yard.drain(skip_delays=False)) == 1


@freezegun.freeze_time("2001-02-03 04:05")
def test_the_time_can_be_frozen_after_the_fixture_has_started(yard, remind):
    assert remind.add().info().added_at.year == 2001


def test_a_time_that_the_server_cannot_have_gives_a_warning(remind, caplog):
    with freezegun.freeze_time("1970-01-02"), Yard() as yard:
        remind.add()
        assert len(yard.drain()) == 1
    assert "keeps the real time" in caplog.text


@pytest.mark.parametrize(("today", "warning"), [("2001-02-03", "has gone back"), ("2200-01-01", "cannot follow")])
def test_a_jump_that_the_server_cannot_make_gives_a_warning(yard, remind, caplog, today, warning):
    remind.add()
    with freezegun.freeze_time(today):
        assert len(yard.drain()) == 1
    assert warning in caplog.text


def sleep_under_freezegun():
    app = App(strict=True)

    @dataclasses.dataclass
    class Plan:
        day: date | None

    @app.task
    def nap(until: datetime, plan: Plan) -> datetime:
        assert plan == Plan(until.date())
        steps = current_job().steps
        began = steps.run("now", now)
        steps.sleep("nap", DAY)
        current_job().log("awake")
        return max(began, until)

    def now() -> datetime:
        return datetime.now(UTC)

    @app.task
    async def nap_async() -> int:
        await current_job().steps.sleep_async("nap", DAY)
        return 1

    with freezegun.freeze_time("2001-02-03"), Yard() as yard:
        handle = nap.add(now() + DAY, Plan(date(2001, 2, 4)))
        other = asyncio.run(nap_async.add_async())
        yard.drain(task_logs=True)
        assert (handle.result(), other.result()) == (now() + DAY, 1)
        assert handle.info().added_at.year == 2001
        assert [step.name for step in handle.steps()] == ["now", "nap"]
        assert [line.time.year for line in handle.log()] == [2001]


@pytest.mark.parametrize("first", ["", "import freezegun; freezegun.freeze_time('2001-02-03').start(); "])
def test_freezegun_can_replace_datetime_before_the_sdk_is_used_or_imported(request, first):
    program = first + "from test_frozen_clocks import sleep_under_freezegun as run; run()"
    subprocess.run([sys.executable, "-c", program], cwd=request.path.parent, check=True, timeout=120)


@pytest.mark.parametrize("advances", [False, True])
def test_a_delay_counts_from_where_the_test_has_moved_its_clock(advances):
    app = App(strict=True)
    task = app.task(kind="remind")(lambda: None)
    with freezegun.freeze_time("2031-02-03") as clock, Yard() as yard:
        yard.drain()
        clock.tick(DAY)
        if advances:
            yard.advance(DAY)
        handle = task.using(delay=3600).add()
        assert handle.info().added_at.day == 4
        assert not yard.drain(skip_delays=False)
        clock.tick(3700)
        assert len(yard.drain(skip_delays=False)) == 1
