"""The main program of a child: it imports the app, and runs what the supervisor sends."""

import contextlib
import faulthandler
import gc
import importlib
import logging
import os
import queue
import resource
import signal
import socket
import sys
import threading
import time
from collections import Counter, deque
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from .. import _wire
from .._execution.report import Outcome
from .._task_log import LogHost
from ..app import App
from ..errors import CancelReason, InvalidArguments, ServerError
from ..handle import Handle
from ..job import Job, send_checkpoint
from ..steps._requests import FULL_DISK_PAUSE, StepHost
from . import breakpoints, context, logs, messages
from .listener import Listener
from .messages import ENDED, ORDERS, RUNNING, Scoreboard
from .runners import CANCEL_SIGNAL, STACK_SIGNAL, Alone, Coroutines, Threads
lazy from . import debugger  # It imports pdb, which most workers can do without.

log = logging.getLogger("switchyard.worker")

_TOKEN_SECONDS = 5
# By then, the tasks that were fetched before a hold have been given back.
_HOLD_SECONDS = 1.5


class Child(StepHost, LogHost):
    def __init__(self, launch: messages.Launch, app: App) -> None:
        self.app = app
        self.scoreboard = Scoreboard(launch.scoreboard)
        self.result_bytes = 0
        self.default_timeout = launch.options.default_timeout
        self.context = context.snapshot()
        self._listener = Listener(app, self.context, lambda: self._send(messages.Ack(logs.console_level())))
        self._queues: list[str] = []
        self._waits: Counter[Job] = Counter()
        self._holds: dict[tuple[str, str | None], float] = {}
        self._lock = threading.Lock()
        self._options = launch.options
        self._first = launch.first
        self._socket = socket.socket(fileno=launch.socket)
        self._input = self._socket.makefile("rb")
        self._sending = threading.RLock()
        self._outcomes: deque[Outcome] = deque()
        self._progress: dict[str, _wire.Progress] = {}
        self._woken = False
        self._wake: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._exit = threading.Event()
        self._runners: dict[str, Threads | Alone | Coroutines] = {}
        self._main: Alone | Coroutines | None = None
        self._pid = os.getpid()
        if launch.options.task_logs:
            self.log_level = logging.getLevelNamesMapping()[launch.options.task_log_level.upper()]
            logs.capture_task_logs()

    def run(self) -> None:
        app = self.app
        kinds = [
            messages.Kind(
                t.kind,
                t.queue,
                t.pool,
                _wire.seconds(t.fields.get("timeout")),
                t.at_most_once,
                app._adopted.get(t.kind, []),
                t._batching.size if t._batching else 0,
                t._batching.wait if t._batching else 0,
                t._batching.retry_singly if t._batching else False,
                t.fields.get("max_attempts", 0),
                t._batching.one_request if t._batching else False,
            )
            for t in app.tasks.values()
            if t.pool and t.signature.codecs  # Annotations that cannot work fail now.
        ]
        token = app.token() if app.token else None
        interests = bool(app._hooks), app._hooks_want_completions, logs.console_level()
        queues = [*app._more_queues, *(kind.queue for kind in kinds)]
        schedules = app.schedules if self._first else []
        settings = app.settings.completed()
        if app._codecs:
            schedules = [one.encoded(settings.namespace, app._codecs.encode_with_retries) for one in schedules]
        limits = list(app.limits._declared.values())
        self._send(
            messages.Hello(app.name, settings, token, kinds, schedules, *interests, queues, app._start_warnings, limits)
        )
        if app.token:
            threading.Thread(target=self._renew_token, name="switchyard-token", daemon=True).start()
        start = self._receive()
        if not isinstance(start, messages.Start):
            return
        self.result_bytes = start.result_bytes
        self._queues = start.queues
        if app._codecs and app._codecs.encodes_texts:  # Otherwise the first error would ask, perhaps on the event loop.
            with contextlib.suppress(ServerError):
                app.client.describe_server()
        with contextlib.ExitStack() as stack:
            for wanted in app.resources:
                if not wanted.is_async:
                    wanted.open(stack)
            if "thread" in start.pools:
                self._runners["thread"] = Threads(self, self._options.threads)
            if "process" in start.pools:
                self._main = self._runners["process"] = Alone(self)
            if "async" in start.pools:
                self._main = self._runners["async"] = Coroutines(self, self._options.concurrency)
            gc.freeze()  # What the imports have made need not be examined again and again.
            threading.Thread(target=self._read, name="switchyard-reader", daemon=True).start()
            threading.Thread(target=self._write, name="switchyard-writer", daemon=True).start()
            self._listener.start()
            if self._main:
                self._main.run()
            else:
                self.ready()
                self._exit.wait()

    def ready(self) -> None:
        self._send(messages.Ready(logs.console_level()))

    def begin(self, job: Job) -> bool:
        """Report whether the job may run."""
        # The supervisor does the same in the opposite order, so a task never both runs and is given back.
        self.scoreboard.state[job._slot] = RUNNING
        if self.scoreboard.order[job._slot] or (self._holds and self._is_held(job)):
            self.end(job, Outcome(job._slot, "released"))
            return False
        if self.log_level is not None:
            logs.capture_task_logs()
        return True

    def end(self, job: Job, outcome: Outcome) -> None:
        if breakpoints.sessions:
            breakpoints.end_sessions(job)
        if job._exception is not None:
            self._listener.keep(job)
        if outcome.hold:
            held = job.queue, job.fairness_key if outcome.hold == "key" else None
            with self._lock:
                self._holds[held] = time.monotonic() + min(outcome.delay or 0, _HOLD_SECONDS)
        self.scoreboard.state[outcome.slot] = ENDED
        self._outcomes.append(outcome)
        self._wake_writer()

    def stop_reason(self, job: Job) -> CancelReason | None:
        return ORDERS[self.scoreboard.order[job._slot]]

    def progress(self, job: Job, progress: _wire.Progress) -> None:
        self._progress[job._task.lease_token] = progress

    def save_checkpoint(self, job: Job, value: _wire.Value) -> None:
        self.scoreboard.saved[job._slot] |= messages.SAVED
        while True:
            try:
                return send_checkpoint(job, value)
            except ServerError as error:
                if error.reason != "DISK_FULL":
                    raise
            self.disk_full(job)
            job.sleep(FULL_DISK_PAUSE)

    def disk_full(self, job: Job) -> None:
        self.scoreboard.disk_full[job._slot] = True

    def stopping(self) -> bool:
        return bool(self.scoreboard.stopping[0])

    def recording(self, job: Job) -> None:
        self.scoreboard.saved[job._slot] |= messages.FIRST_ATTEMPT if job._task.attempt == 1 else messages.SAVED

    def log(self, job: Job, line: _wire.Line) -> None:
        if os.getpid() != self._pid:  # A fork shares the socket, but not its lock.
            return
        try:
            signal.pthread_sigmask(signal.SIG_BLOCK, [CANCEL_SIGNAL])  # It would leave half a message.
            self._send(messages.Logged(job._task.lease_token, line))
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [CANCEL_SIGNAL])

    @contextlib.contextmanager
    def waiting(self, job: Job, handles: Sequence[Handle[Any]]) -> Iterator[None]:
        kinds = (h._codec.kind if h._codec else "" for h in handles if h.queue in self._queues)
        ours = any(not kind or kind in self.app.tasks for kind in kinds)
        self._count_waits(job, +ours)
        try:
            yield
        finally:
            self._count_waits(job, -ours)

    def _count_waits(self, job: Job, change: int) -> None:
        with self._lock:
            if count := self._waits.pop(job, 0) + change:
                self._waits[job] = count
            self.scoreboard.awaits[job._slot] = count > 0

    def _is_held(self, job: Job) -> bool:
        with self._lock:
            now = time.monotonic()
            self._holds = {held: until for held, until in self._holds.items() if until > now}
            return (job.queue, None) in self._holds or (job.queue, job.fairness_key) in self._holds

    def flush(self) -> None:
        with self._sending:
            outcomes = [self._outcomes.popleft() for _ in range(len(self._outcomes))]
            progress = dict(self._progress.popitem() for _ in range(len(self._progress)))
            if outcomes or progress:
                self._send(messages.Done(outcomes, progress, _peak_memory() if self._options.max_memory else 0))

    def _wake_writer(self) -> None:
        if not self._woken:
            self._woken = True
            self._wake.put(None)

    def _write(self) -> None:
        while True:
            with contextlib.suppress(queue.Empty):
                self._wake.get(timeout=0.1)  # Progress is sent at this pace, however often it is reported.
            self._woken = False
            self.flush()

    def _read(self) -> None:
        while not isinstance(message := self._receive(), messages.Exit):
            if isinstance(message, messages.Run):
                pairs = zip(message.tasks, message.slots, strict=True)
                self._submit(message.pool, [Job(self.app, self, message.queue, t, slot) for t, slot in pairs])
            elif isinstance(message, messages.Cancel) and message.pool == "thread":
                self.scoreboard.cancel_seen[message.slot] = True
            elif isinstance(message, messages.Cancel) and isinstance(self._main, Coroutines):
                self._main.cancel(message.slot)
            elif isinstance(message, messages.Stored | messages.Log):
                self._listener.notices.put(message)
            elif isinstance(message, messages.Resize) and not isinstance(runner := self._runners[message.pool], Alone):
                runner.resize(message.parked)
        self._exit.set()
        if self._main:
            self._main.exit()

    def _submit(self, pool: str, jobs: list[Job]) -> None:
        runner = self._runners[pool]
        if self.app.tasks[jobs[0].kind]._batching and not isinstance(runner, Alone):
            runner.submit([jobs])
        else:
            runner.submit(jobs)

    def _renew_token(self) -> None:
        while source := self.app.token:
            time.sleep(_TOKEN_SECONDS)
            try:
                self._send(messages.Token(source()))
            except Exception:
                log.exception("cannot get a token")

    def _send(self, message: messages.FromChild) -> None:
        with self._sending, contextlib.suppress(OSError):  # The reader notices that the supervisor is gone.
            self._socket.sendall(messages.frame(message))

    def _receive(self) -> messages.ToChild:
        try:
            size = int.from_bytes(self._input.read(messages.HEADER))
            message: messages.ToChild = messages.decode_to_child(self._input.read(size))
        except OSError, msgspec.DecodeError:
            os.killpg(0, signal.SIGKILL)  # Nobody renews the leases any more.
            raise
        return message


def _peak_memory() -> int:
    if sys.platform == "linux":  # Its ru_maxrss begins at that of the parent.
        with open("/proc/self/status", "rb") as status:
            return next(int(line.split()[1]) << 10 for line in status if line.startswith(b"VmHWM:"))
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def load(target: str) -> App:
    """Import "module:name", where the name is that of an App or of a function that returns one."""
    module_name, _, name = target.partition(":")
    module_name = module_name.removesuffix(".py").removeprefix("./").replace("/", ".")
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise
        raise _NoApp(f"there is no module {module_name!r} in {os.getcwd()} or on PYTHONPATH") from None
    found = getattr(module, name or "app", None)
    app = found() if name and callable(found) else found
    if not isinstance(app, App):
        names = [f"{module_name}:{name}" for name, value in vars(module).items() if isinstance(value, App)]
        raise _NoApp(f"{module_name}:{name or 'app'} is not an App" + (f"; try {names[0]}" if names else ""))
    return app


class _NoApp(InvalidArguments):
    pass


def _leave_signals_to_supervisor() -> None:
    # A service manager signals all processes. SIG_IGN would be inherited by the programs that handlers start.
    for number in (signal.SIGTERM, signal.SIGINT, CANCEL_SIGNAL):
        signal.signal(number, lambda *_: None)
    os.register_at_fork(after_in_child=lambda: signal.signal(signal.SIGTERM, signal.SIG_DFL))


def main() -> None:
    launch = msgspec.json.decode(sys.argv.pop(), type=messages.Launch)
    _leave_signals_to_supervisor()
    os.set_inheritable(launch.socket, False)
    os.set_inheritable(launch.scoreboard, False)
    # With all threads, the one that has crashed could be left out, or be cut from the stored error.
    faulthandler.enable(launch.scoreboard, all_threads=False)
    faulthandler.register(STACK_SIGNAL)
    sys.path[:] = launch.path
    logs.keep_loggers_enabled()
    if launch.terminal:
        debugger.install(launch)
    else:
        breakpoints.forbid(launch)
    try:
        app = load(launch.target)
    except _NoApp as error:
        sys.exit(f"switchyard-py: {error}")
    logs.configure_logging(launch.options)
    Child(launch, app).run()


if __name__ == "__main__":
    main()
