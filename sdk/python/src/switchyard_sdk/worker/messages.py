"""What the supervisor and its children tell each other, through a socket and through shared memory."""

import mmap
from typing import Any, Final

import msgspec

from .. import _wire
from .._config import Settings
from .._execution.report import Outcome
from ..errors import CancelReason
from ..limits import Definition
from ..outcome import State
from ..schedules import Schedule
from ..task import Pool
from .options import WorkerOptions


class Kind(msgspec.Struct, frozen=True):
    name: str
    queue: str
    pool: Pool
    timeout: float | None
    at_most_once: bool = False
    skipped_queues: list[str] = []
    batch_size: int = 0
    """0 unless it has a batch handler."""
    batch_wait: float = 0
    retry_singly: bool = False
    max_attempts: int = 0
    """As declared, or 0."""
    one_request: bool = False


class Launch(msgspec.Struct):
    """A child's only argument."""

    target: str
    options: WorkerOptions
    path: list[str]
    socket: int
    scoreboard: int
    first: bool = False
    """The supervisor takes the schedules from this child."""
    terminal: str = ""
    """The socket at which the supervisor lends its terminal to debuggers, if it does."""


class Hello(msgspec.Struct, tag=True):
    """A child has imported the app."""

    name: str
    settings: Settings
    token: str | None
    kinds: list[Kind]
    schedules: list[Schedule]
    has_hooks: bool
    hooks_want_completions: bool
    console_level: int
    queues: list[str]
    """Those to poll by default."""
    warnings: list[str]
    limits: list[Definition] = []


class Ready(msgspec.Struct, tag=True):
    """A child has opened its resources."""

    console_level: int


class Token(msgspec.Struct, tag=True):
    token: str


class Done(msgspec.Struct, tag=True):
    outcomes: list[Outcome]
    progress: dict[str, _wire.Progress]
    """By lease token."""
    peak_memory: int


class Logged(msgspec.Struct, tag=True):
    """A line for the log of a task."""

    lease_token: str
    line: _wire.Line


class Start(msgspec.Struct, tag=True):
    pools: list[Pool]
    result_bytes: int
    queues: list[str]


class Run(msgspec.Struct, tag=True):
    """Tasks of a kind with a batch handler come in a message of their own, and form one batch."""

    pool: Pool
    queue: str
    slots: list[int]
    tasks: list[_wire.Leased]


class Cancel(msgspec.Struct, tag=True):
    """The scoreboard has an order for a coroutine."""

    slot: int
    pool: Pool


class Resize(msgspec.Struct, tag=True):
    """So many handlers of a pool have given up their slots."""

    pool: Pool
    parked: int


class Stored(msgspec.Struct, tag=True):
    """For the app's hooks."""

    queue: str
    task: _wire.Leased
    state: State
    outcome: Outcome


class Log(msgspec.Struct, tag=True):
    """For the app's logging handlers."""

    fields: dict[str, Any]
    printed: bool


class Ack(msgspec.Struct, tag=True):
    """A child is done with its oldest Stored or Log."""

    console_level: int


class Prompt(msgspec.Struct):
    """From a debugger to the terminal, which answers with `Typed`."""

    title: str
    """It is shown when the terminal turns to this debugger."""
    text: str
    wants_line: bool = True


class Typed(msgspec.Struct):
    line: str
    """Empty at the end of the input."""
    refusal: str = ""


class Exit(msgspec.Struct, tag=True):
    pass


FromChild = Hello | Ready | Token | Done | Ack | Logged
ToChild = Start | Run | Cancel | Resize | Stored | Log | Exit

HEADER: Final = 4
decode_from_child = msgspec.json.Decoder(FromChild).decode
decode_to_child = msgspec.json.Decoder(ToChild).decode


def frame(message: FromChild | ToChild | Prompt | Typed) -> bytes:
    data = _wire.encode(message)
    return len(data).to_bytes(HEADER) + data


SLOTS: Final = 1 << 16
WAITING, RUNNING, ENDED = range(3)
# A task that has any order before it starts is skipped. The first tells one that has started nothing.
ORDERS: Final[tuple[CancelReason | None, ...]] = (None, None, "cancelled", "timeout", "lease_lost", "shutdown")
SKIP: Final = 1
SAVED = 1
FIRST_ATTEMPT = 2


class Scoreboard:
    """Some bytes for each task in a child. Unlike messages, they work while a handler holds the GIL, or has crashed.

    After them, the file has the stack of a fatal signal.
    """

    SIZE: Final = 6 * SLOTS + 2

    def __init__(self, fd: int) -> None:
        memory = memoryview(mmap.mmap(fd, self.SIZE))
        self.order = memory[:SLOTS]
        """Written by the supervisor, and the others by the child."""
        self.state = memory[SLOTS : 2 * SLOTS]
        self.awaits = memory[2 * SLOTS : 3 * SLOTS]
        """The handler waits for a task that this worker may have to run."""
        self.saved = memory[3 * SLOTS : 4 * SLOTS]
        """SAVED if the handler has saved a checkpoint or a step, and FIRST_ATTEMPT if its attempts count anew."""
        self.cancel_seen = memory[4 * SLOTS : 5 * SLOTS]
        """The child has got round to a Cancel."""
        self.disk_full = memory[5 * SLOTS : 6 * SLOTS]
        """A step or checkpoint has just been refused for lack of space. The supervisor clears it."""
        self.stopping = memory[6 * SLOTS : 6 * SLOTS + 1]
        """One byte, which the supervisor sets when the worker begins to stop."""
        self.debugging = memory[6 * SLOTS + 1 :]
        """One byte, which is set while a person steps through some code of the child, or waits to."""
