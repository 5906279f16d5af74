"""The supervisor's end of a child."""

import asyncio
import contextlib
import math
import os
import signal
import socket
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Sequence

from .. import _wire
from ..errors import CancelReason
from ..task import Pool
from . import messages
from .leases import Lease
from .options import WorkerOptions
from .runners import CANCEL_SIGNAL, STACK_SIGNAL

# Its input ends when the supervisor dies. It then kills the child, even one that holds the GIL, and its programs.
_GUARD = "/bin/sh", "-c", "trap '' HUP INT TERM; read line; kill -KILL 0"


class Process:
    def __init__(self, pools: list[Pool], solo: bool) -> None:
        self.pools = pools
        self.solo = solo
        """It runs suspects, one at a time."""
        self.pid = 0
        self.ready = False
        self.retiring = False
        self.killed = False
        self.out_of_memory = False
        self.frozen = False
        """It was killed because one of its handlers blocked the others."""
        self.given = 0
        self.leases: dict[int, Lease] = {}
        self.used_slots: Counter[Pool] = Counter()
        """The sum of the weights of its `leases` that are not parked."""
        self.stuck: Counter[Pool] = Counter()
        """Tasks that it did not start in time, and has not skipped yet. It gets no more of their pool."""
        self.parked: Counter[Pool] = Counter()
        """They do not count in `used_slots`."""
        self.used = 0, math.inf
        """How many tasks it had been given when it was last seen in use, and when that was."""
        self.memory = 0
        self.fatal_stack = ""
        self._free: list[int] = []
        self._writer: asyncio.StreamWriter | None = None
        self.exiting = False
        self._ended = False
        self._file = tempfile.TemporaryFile()  # noqa: SIM115 - run closes it.
        self._file.truncate(messages.Scoreboard.SIZE)
        self._file.seek(messages.Scoreboard.SIZE)
        self.scoreboard = messages.Scoreboard(self._file.fileno())

    @property
    def debugging(self) -> bool:
        return bool(self.scoreboard.debugging[0])

    async def run(
        self, target: str, options: WorkerOptions, terminal: str, receive: Callable[[messages.FromChild], None]
    ) -> int:
        """Start the child, pass on its messages until it has ended, and return its exit code."""
        (ours, theirs) = socket.socketpair()
        guard = None
        reader, self._writer = await asyncio.open_unix_connection(sock=ours, limit=1 << 20)
        try:
            with theirs:
                fds = theirs.fileno(), self._file.fileno()
                launch = messages.Launch(target, options, [os.getcwd(), *sys.path], *fds)
                launch.terminal = terminal
                launch.first = not self.pools and not self.solo
                # In a process group of its own, it gets no Ctrl-C, and can be killed with all that it has started.
                child = await asyncio.create_subprocess_exec(
                    *(sys.executable, "-u", "-P", "-m", "switchyard_sdk.worker.child", _wire.encode(launch)),
                    stdin=asyncio.subprocess.DEVNULL,
                    pass_fds=fds,
                    process_group=0,
                )
            self.pid = child.pid
            with contextlib.suppress(PermissionError):  # The child has ended already, and its group with it.
                guard = await asyncio.create_subprocess_exec(
                    *_GUARD, stdin=asyncio.subprocess.PIPE, process_group=self.pid
                )
            if self.killed:
                self.kill()
            async with asyncio.TaskGroup() as group:
                group.create_task(self._read(reader, receive))
                code = await child.wait()
                self.exiting = True
                with contextlib.suppress(OSError):
                    ours.shutdown(socket.SHUT_RD)  # A process that it has forked may hold the other end.
            self.fatal_stack = os.pread(self._file.fileno(), 16 << 10, messages.Scoreboard.SIZE).decode(
                errors="replace"
            )
            return code
        finally:
            self._file.close()
            self._signal(os.killpg, signal.SIGKILL)
            self._ended = True
            self._writer.close()
            if guard and guard.stdin:
                guard.stdin.close()  # It may be dead already, so a write could break the pipe.
                await guard.wait()

    async def _read(self, reader: asyncio.StreamReader, receive: Callable[[messages.FromChild], None]) -> None:
        while True:
            try:
                data = await reader.readexactly(int.from_bytes(await reader.readexactly(messages.HEADER)))
            except OSError, asyncio.IncompleteReadError:
                return
            receive(messages.decode_from_child(data))

    def send(self, message: messages.ToChild) -> None:
        if self._writer and not self._writer.is_closing():
            self._writer.write(messages.frame(message))

    def give(self, leases: list[Lease]) -> None:
        """They are all of one subscription. If that has a batch handler, they form one batch."""
        subscription = leases[0].subscription
        state = self.scoreboard.state
        order = self.scoreboard.order
        held = self.leases
        free = self._free
        awaits = self.scoreboard.awaits
        saved = self.scoreboard.saved
        for lease in leases:
            slot = free.pop() if free else len(held)
            state[slot] = order[slot] = awaits[slot] = saved[slot] = 0
            lease.process = self
            lease.slot = slot
            held[slot] = lease
        if subscription.batch_size:
            for lease in leases:
                lease.batch = leases
                lease.weight = int(lease is leases[0])
        self.used_slots[subscription.pool] += 1 if subscription.batch_size else len(leases)
        self.given += len(leases)
        self.send(
            messages.Run(subscription.pool, subscription.queue, [x.slot for x in leases], [x.task for x in leases])
        )

    def take(self, slot: int) -> Lease:
        lease = self.leases.pop(slot)
        self._free.append(slot)
        if self.scoreboard.saved[slot]:
            self.recount(lease)
        if lease.parked:
            self.park(lease, False)
        batch = lease.batch
        lease.batch = ()
        if batch and lease.weight and not lease.reported:
            _pass_weight(lease, batch)
        self.used_slots[lease.subscription.pool] -= lease.weight
        if lease.reported:
            self.stuck[lease.subscription.pool] -= lease.weight
        return lease

    def recount(self, lease: Lease) -> None:
        if self.scoreboard.saved[lease.slot] & messages.FIRST_ATTEMPT:
            lease.task.attempt = 1

    def park(self, lease: Lease, parked: bool = True) -> None:
        lease.parked = parked
        pool = lease.subscription.pool
        change = lease.weight if parked else -lease.weight
        self.used_slots[pool] -= change
        self.parked[pool] += change
        self.send(messages.Resize(pool, self.parked[pool]))

    def running(self) -> list[Lease]:
        return [x for x in self.leases.values() if self.scoreboard.state[x.slot] == messages.RUNNING and not x.reported]

    def has_waiters(self) -> bool:
        return 1 in self.scoreboard.awaits[: len(self.leases) + len(self._free)].tobytes()

    def only_waits(self) -> bool:
        """Report whether it has handlers, and all of them wait for tasks that this worker may have to run."""
        running = self.running()
        waiting = {id(x.batch or x) for x in running if self.scoreboard.awaits[x.slot]}
        return bool(running) and all(id(x.batch or x) in waiting for x in running)

    def observe(self, now: float) -> None:
        if self.leases or self.given != self.used[0] or not self.ready or self.used[1] > now:
            self.used = self.given, now
            # Only Linux has this file, and only until the process is gone.
            with contextlib.suppress(OSError, IndexError), open(f"/proc/{self.pid}/statm", "rb") as sizes:
                self.memory = int(sizes.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") or self.memory

    def skip(self, lease: Lease) -> None:
        lease.skip = True
        self.scoreboard.order[lease.slot] = self.scoreboard.order[lease.slot] or messages.SKIP

    def stop(self, lease: Lease, reason: CancelReason) -> None:
        self.scoreboard.order[lease.slot] = messages.ORDERS.index(reason)
        if lease.subscription.pool == "process":
            self._signal(os.kill, CANCEL_SIGNAL)
        else:
            self.scoreboard.cancel_seen[lease.slot] = False
            self.send(messages.Cancel(lease.slot, lease.subscription.pool))

    def exit(self, grace: float) -> None:
        """Let an idle child close its resources."""
        if not self.exiting:
            self.exiting = True
            self.send(messages.Exit())
            asyncio.get_running_loop().call_later(grace if self.ready else 0, self.kill)

    def kill_with_stacks(self) -> None:
        """Show where its threads are, and kill it."""
        self.killed = True
        self._signal(os.kill, STACK_SIGNAL)
        asyncio.get_running_loop().call_later(0.05, self.kill)

    def kill(self) -> None:
        self.killed = True
        self._signal(os.killpg, signal.SIGKILL)

    def _signal(self, send: Callable[[int, int], None], number: int) -> None:
        if self.pid and not self._ended:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                send(self.pid, number)


def describe_exit(code: int, memory: int) -> str:
    if code >= 0:
        return f"exited with code {code}"
    hint = ", perhaps for lack of memory" if code == -signal.SIGKILL else ""
    if hint and memory:
        hint += f" (it was last seen with {memory >> 20} MiB)"
    return f"was ended by signal {-code} ({signal.strsignal(-code)}){hint}"


def _pass_weight(lease: Lease, batch: Sequence[Lease]) -> None:
    """A batch keeps its slot until its last task has ended."""
    for other in reversed(batch):
        if other.batch and not other.reported and not other.parked:
            other.weight = 1
            lease.weight = 0
            return
