"""Seeded handlers for test_differential.py, and steps that never replay.

Each branch of a race begins with a wait, and the driver ends one wait at a time. So the seed decides every race.
"""

import asyncio
import base64
import itertools
import random
import uuid
from collections import defaultdict, deque
from types import SimpleNamespace

from switchyard_sdk import NotRetryable, Retry

HOUR = 3600


class Generator:
    def __init__(self, seed, new_calls):
        self.random = random.Random(seed)
        self.new_calls = new_calls

    def wait(self):
        return (self.random.choice(["sleep", "signal", "timed_signal", "gather"] + ["message"] * self.new_calls),)

    def block(self, depth, alone):
        return [self.op(depth, alone) for _ in range(self.random.randint(1, 2 + alone))]

    def op(self, depth, alone):
        kinds = ["step", "step", "wait"] + ["flaky", "first"] * self.new_calls
        kinds += ["race", "parallel", "loop", "attempt"] * (depth > 0)
        kinds += (["overtake", "abandon"] + ["inbox"] * self.new_calls) * alone
        match kind := self.random.choice(kinds):
            case "wait":
                return self.wait()
            case "race":
                return kind, [[self.wait(), *self.block(depth - 1, False)] for _ in range(2)]
            case "parallel":
                return kind, [self.block(depth - 1, False) for _ in range(2)]
            case "loop":
                return kind, self.block(depth - 1, alone)
            case "attempt":
                return kind, self.block(depth - 1, alone), self.random.random() < 0.5
            case "flaky":
                return kind, self.random.randint(1, 2)
        return (kind,)


class World:
    """What outlasts a restart."""

    def __init__(self, length, child):
        self.length = length
        self.child = child
        self.effects = defaultdict(list)
        self.given_up = set()
        self.shuffle = random.Random(0).shuffle


class Handler:
    """One run of a program."""

    def __init__(self, steps, world, epoch):
        self.steps = steps
        self.world = world
        self.epoch = epoch
        self.seen = []
        """The order in which waits have ended, across all branches."""

    async def run(self, program):
        return [await self.block("p", program), await self.sleep("end"), self.seen]

    async def block(self, name, ops):
        return [await getattr(self, op[0])(f"{name}.{i}", *op[1:]) for i, op in enumerate(ops)]

    def length(self, name):
        return self.world.length((self.epoch, name))

    def effect(self, name):
        effects = self.world.effects[self.steps.key(name)]
        effects.append((name, list(self.seen)))
        return len(effects)

    def saw(self, name, value):
        self.seen.append(name)
        return list(value) if isinstance(value, tuple) else value

    async def step(self, name):
        return await self.steps.run_async(name, self.effect, name)

    async def flaky(self, name, failures):
        def work():
            if self.effect(name) <= failures:
                raise ConnectionResetError(name)

        try:
            return await self.steps.using(max_attempts=2, retry=Retry(0)).run_async(name, work)
        except ConnectionError:
            return await self.step(name + " undo")

    async def sleep(self, name):
        return self.saw(name, await self.steps.sleep_async(name, self.length(name)))

    async def signal(self, name):
        return self.saw(name, await self.steps.receive_async(name))

    async def timed_signal(self, name):
        return self.saw(name, await self.steps.receive_async(name, timeout=self.length(name)))

    async def message(self, name):
        return self.saw(name, await self.steps.next_message_async(name, name))

    async def inbox(self, name):
        """Both waits may find a message, and the loser has to give its own back."""
        waits = [self.steps.waits.next_message(f"{name} {i}", "inbox") for i in range(2)]
        winner, message = await self.steps.first_async(*waits)
        return self.saw(winner, message)

    async def first(self, name):
        nap = self.steps.waits.sleep(name + " nap", self.length(name))
        return self.saw(*await self.steps.first_async(nap, self.steps.waits.next_message(name, name)))

    async def gather(self, name):
        numbers = [1, 2, 3]
        self.world.shuffle(numbers)
        results = await self.steps.gather_async(name, [self.world.child(n, self.length(name)) for n in numbers])
        return self.saw(name, sorted(map(list, zip(numbers, results, strict=True))))

    async def loop(self, name, ops):
        return [await self.block(f"{name}#{i}", ops) for i in range(2)]

    async def parallel(self, name, branches):
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self.block(f"{name}/{i}", ops)) for i, ops in enumerate(branches)]
        return [task.result() for task in tasks]

    async def race(self, name, branches):
        return await race([self.block(f"{name}/{i}", ops) for i, ops in enumerate(branches)], asyncio.Task.cancel)

    async def overtake(self, name):
        decided = asyncio.Event()
        slow = self.steps.run_async(name + " slow", decided.wait)
        return await race([slow, self.step(name)], lambda _: decided.set())

    async def abandon(self, name):
        async def slow():
            if (self.epoch, name) not in self.world.given_up:
                await asyncio.Event().wait()
            self.effect(name + " slow")

        winners = await race([self.steps.run_async(name + " slow", slow), self.step(name)], asyncio.Task.cancel)
        await self.steps.run_async(name + " fallback", self.world.given_up.add, (self.epoch, name))
        return winners

    async def attempt(self, name, ops, fails):
        def work():
            self.effect(name)
            if fails:
                raise NotRetryable("no", type="Declined")

        try:
            return [await self.block(name, ops), await self.steps.run_async(name, work)]
        except NotRetryable as error:
            return error.type
        finally:
            await self.step(name + " finally")


async def race(coroutines, end_loser):
    tasks = list(map(asyncio.create_task, coroutines))
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return [[i, task.result()] for i, task in enumerate(tasks) if task in done]
    finally:
        for task in tasks:
            end_loser(task)
        await asyncio.gather(*tasks, return_exceptions=True)


class StandIn:
    """Steps in one uninterrupted process. It draws the events that end its waits, for the server to repeat."""

    def __init__(self, seed, id):
        self.events = []
        self.lengths = {}
        self.waits = SimpleNamespace(
            sleep=lambda name, length: (name, None, length),
            next_message=lambda name, channel: (name, ("send", channel), None),
        )
        self._random = random.Random(seed)
        self._id = id
        self._now = 0
        self._deadlines = set()
        self._open = []
        self._unread = defaultdict(deque)
        self._epoch = 0
        self._receivers = []
        """The waits for signals that have begun, in any journal."""

    def length(self, name):
        """No two waits end in the same hour."""
        if name not in self.lengths:
            lengths = itertools.count(self._random.randint(1, 5) * HOUR, HOUR)
            self.lengths[name] = next(n for n in lengths if self._now + n not in self._deadlines)
            self._deadlines.add(self._now + self.lengths[name])
        return self.lengths[name]

    def key(self, name):
        return str(uuid.uuid5(self._id, f"{self._epoch}:{name}"))

    def address(self, name):
        return f"{self.key(name)}.{base64.urlsafe_b64encode(name.encode()).decode().rstrip('=')}"

    async def run_journals(self, program, world, count):
        """Run a program several times, with the same names, as if it continued as new."""
        results = []
        for epoch in range(count):
            self._epoch = epoch
            results.append(await Handler(self, world, epoch).run(program))
        return results

    def using(self, max_attempts, retry):
        async def run_async(name, fn):
            for _ in range(max_attempts - 1):
                try:
                    return fn()
                except ConnectionError:
                    continue
            return fn()

        return SimpleNamespace(run_async=run_async)

    async def run_async(self, name, fn, *args):
        value = fn(*args)
        return await value if asyncio.iscoroutine(value) else value

    async def sleep_async(self, name, length):
        await self.first_async((name, None, length))

    async def receive_async(self, name, timeout=None):
        _, signal = await self.first_async((name, ("signal", name), timeout))
        return signal and signal[1]

    async def next_message_async(self, name, channel):
        return (await self.first_async((name, ("send", channel), None)))[1]

    async def gather_async(self, name, children):
        await self.sleep_async(name, self.lengths[self._epoch, name])
        return children

    async def first_async(self, *waits):
        future = asyncio.Future()
        for name, source, length in waits:
            if self._unread[source]:
                return name, self._unread[source].popleft()
            wait = SimpleNamespace(name=name, source=source, end=length and self._now + length, future=future)
            self._open.append(wait)
            if source and source[0] == "signal":
                vars(wait).update(epoch=self._epoch, address=self.address(name), sent=None, addressed=False)
                self._receivers.append(wait)
        return await future

    async def drive(self, handler, new_calls):
        task = asyncio.create_task(handler)
        for _ in range(self._random.randint(0, 3) * new_calls):
            self._send(("send", "inbox"))
        while True:
            while asyncio.get_running_loop()._ready:  # noqa: ASYNC110
                await asyncio.sleep(0)
            if task.done():
                return task.result()
            self._open = [wait for wait in self._open if not wait.future.done()]
            if new_calls:
                self._send_late_signals()
            wait = self._random.choice(sorted(self._open, key=lambda wait: wait.name))
            if not wait.source or (wait.end and self._random.random() < 0.5):
                self._advance()
            elif wait.source[0] == "send":
                self._send(wait.source)
            else:
                self._signal(wait, addressed=new_calls and self._random.random() < 0.5)

    def _signal(self, wait, addressed):
        wait.sent = len(self.events)
        wait.addressed = addressed
        self.events.append(("answer", wait.address, wait.sent) if addressed else ("signal", wait.name, wait.sent))
        wait.future.set_result((wait.name, (wait.name, wait.sent)))

    def _send_late_signals(self):
        """They change nothing here. A name is late only within its journal, and an address for ever."""
        for wait in self._receivers:
            is_current = wait.epoch == self._epoch
            if not wait.future.done() or self._random.random() < 0.7:
                continue
            if wait.sent is not None:
                if wait.addressed:
                    self.events.append(("repeated", "answer", wait.address, wait.sent))
            elif is_current and self._random.random() < 0.5:
                wait.sent = "late"
                self.events.append(("late", "signal", wait.name, "late"))
            else:
                self.events.append(("late", "answer", wait.address, "late"))

    def _send(self, source):
        message = source[1], len(self.events)
        self.events.append((source[0], *message))
        if wait := next((wait for wait in self._open if wait.source == source), None):
            wait.future.set_result((wait.name, message))
        else:
            self._unread[source].append(message)

    def _advance(self):
        wait = min((wait for wait in self._open if wait.end), key=lambda wait: wait.end)
        self.events.append(("advance", wait.end - self._now))
        self._now = wait.end
        wait.future.set_result((wait.name, None))
