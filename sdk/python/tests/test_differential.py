"""However often a run is restarted, it does what the same function does in one uninterrupted process."""

import asyncio
import random
import uuid

import pytest
from programs import Generator, Handler, StandIn, World

from switchyard_sdk import App, current_job


def compare(yard, seed, new_calls):
    program = Generator(seed, new_calls).block(depth=2, alone=True)
    id = uuid.uuid4()
    stand_in = StandIn(seed, id)
    model = World(stand_in.length, lambda n, delay: n * n)
    journals = random.Random(seed).choice([1, 2, 2, 3]) if new_calls else 1
    expected = asyncio.run(stand_in.drive(stand_in.run_journals(program, model, journals), new_calls))

    app = App(strict=True)
    square = app.task(kind="square")(lambda n: n * n)
    world = World(stand_in.lengths.get, lambda n, delay: square.using(delay=delay).prepare(n))

    @app.task(id=id, max_attempts=1)
    async def run(earlier):
        steps = current_job().steps
        results = [*earlier, await Handler(steps, world, len(earlier)).run(program)]
        if len(results) < journals:
            await steps.continue_as_new_async(results)
        return results

    print(f"seed {seed}: {program}")
    handle = run.add([])
    yard.drain(app, skip_delays=False, restart_after_steps=True)
    for action, *arguments in stand_in.events:
        if action == "late":
            assert getattr(handle, arguments[0])(*arguments[1:]).late, arguments
        elif action == "repeated":
            again = getattr(handle, arguments[0])(*arguments[1:])
            assert again.already_sent or again.late, arguments
        elif action in ("signal", "answer"):
            assert getattr(handle, action)(*arguments).received, arguments
        else:
            getattr(yard if action == "advance" else handle, action)(*arguments)
        yard.drain(app, skip_delays=False, restart_after_steps=True)
    assert handle.result(0) == expected
    assert world.effects == model.effects


def test_programs_with_the_calls_of_the_first_version_agree(yard):
    for seed in range(15):
        compare(yard, seed, new_calls=False)


def test_programs_with_all_calls_agree(yard):
    for seed in range(15, 50):
        compare(yard, seed, new_calls=True)


@pytest.mark.deep
@pytest.mark.parametrize("first", range(100, 2100, 100))
def test_many_programs_agree(yard, first):
    for seed in range(first, first + 100):
        compare(yard, seed, new_calls=seed % 4 > 0)
