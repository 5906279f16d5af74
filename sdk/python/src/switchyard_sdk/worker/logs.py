"""Where a worker's processes log to. Each line is printed once, however and whenever the program configures logging."""

import contextlib
import json
import logging
import sys
from collections.abc import Iterator
from datetime import UTC, datetime

from .._running import current
from .._task_log import Capture, is_private
from . import console
from .messages import Log
from .options import WorkerOptions

NEVER = 1000
"""A level that no record has."""
_STANDARD = {*vars(logging.LogRecord("", 0, "", 0, "", (), None)), "message", "asctime", "switchyard"}
_RELAYED = "name levelno levelname pathname filename module lineno funcName created msecs process switchyard"


class _JSONFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, object] = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(),
            "level": record.levelname,
            "logger": record.name,
            "pid": record.process,
            "message": record.getMessage(),
        }
        if job := current.get(None):
            line |= {"queue": job.queue, "kind": job.kind, "task": job.id, "attempt": job.attempt}
        line |= getattr(record, "switchyard", {})
        if record.exc_info:
            line["stack"] = self.formatException(record.exc_info)
        for name, value in vars(record).items():
            if name not in _STANDARD and not str(name).startswith("_"):
                line[f"extra_{name}" if name in line else name] = _printable(value)
        return json.dumps(line, default=str)


def _printable(value: object) -> object:
    try:
        json.dumps(value, default=str, allow_nan=False)
    except TypeError, ValueError:
        return repr(value)
    return value


class _Default(logging.StreamHandler):  # type: ignore[type-arg]
    """Prints what the program's own handlers do not, whenever those were set up."""

    def emit(self, record: logging.LogRecord) -> None:
        record._accepted = True
        super().emit(record)

    def filter(self, record: logging.LogRecord) -> bool:
        if is_private(record):
            return False
        if hasattr(record, "_relayed") or any(console.prints(h) for h in logging.root.handlers if h is not self):
            return False
        printers = (h for h in own_handlers(record.name) if console.prints(h) and record.levelno >= h.level)
        return not any(h.filter(record) for h in printers) and bool(super().filter(record))


_default = _Default()
_capture = Capture()


class _NeverDisabled(logging.Logger):
    """By default, `dictConfig` and `fileConfig` disable each logger that exists. Ours exist before the app does."""

    @property
    def disabled(self) -> bool:
        return False

    @disabled.setter
    def disabled(self, _: bool) -> None:
        pass


class _NeverMuted(_NeverDisabled):
    """It ignores `logging.disable` too, which would hide dead tasks and crashes."""

    def isEnabledFor(self, level: int) -> bool:
        return level >= self.getEffectiveLevel()

    def callHandlers(self, record: logging.LogRecord) -> None:
        """Print the record if no handler does."""
        for handler in own_handlers(self.name):
            if console.prints(handler):
                handler.addFilter(_print_once)
        with console.Watch() as watch:
            super().callHandlers(record)
        if watch.written:
            record._accepted = True
        _print_unless_printed(record)


def keep_loggers_enabled() -> None:
    """From now on, only levels and filters silence the loggers of this package."""
    for name, base in {
        "switchyard": _NeverDisabled,
        "switchyard.task": _NeverDisabled,
        "switchyard.worker": _NeverMuted,
        "switchyard.worker.attempts": _NeverMuted,
    }.items():
        logger = logging.getLogger(name)
        if not isinstance(logger, base):  # The program may have a class of its own.
            logger.__class__ = type(type(logger).__name__, (base, type(logger)), {})


def configure_logging(options: WorkerOptions) -> None:
    """Log to standard error, unless the program has chosen its own handlers."""
    text = logging.Formatter("%(asctime)s %(levelname)s %(name)s[%(process)d] %(message)s")
    _default.setStream(sys.stderr)
    _default.setFormatter(_JSONFormatter() if options.log_format == "json" else text)
    logging.basicConfig(level=options.log_level.upper(), handlers=[_default])
    if logging.lastResort and _default in logging.root.handlers:  # A later configuration may leave no handler.
        logging.lastResort = _default


def capture_task_logs() -> None:
    """Call it before each task, since a configuration removes the handlers that it finds."""
    root = logging.root
    if _capture not in root.handlers:
        if not root.handlers:
            root.addHandler(_default)
        root.addHandler(_capture)


def own_handlers(name: str = "switchyard.worker") -> Iterator[logging.Handler]:
    """Yield the handlers that the program has set up, and that the records of a logger reach."""
    logger: logging.Logger | None = logging.getLogger(name)
    while logger:
        yield from (handler for handler in logger.handlers if handler not in (_default, _capture))
        logger = logger.parent if logger.propagate else None


def console_level() -> int:
    """Return from which level on the program's own handlers may print the worker's records."""
    levels = (h.level for h in own_handlers("switchyard.worker.attempts") if console.may_print(h))
    return max(min(levels, default=NEVER), logging.getLogger("switchyard.worker").getEffectiveLevel())


def pack(record: logging.LogRecord, printed: bool) -> Log:
    fields = {name: getattr(record, name) for name in _RELAYED.split() if hasattr(record, name)}
    return Log(fields | {"msg": logging.Formatter().format(record).encode(errors="replace").decode()}, printed)


def replay(log: Log) -> None:
    """Give a record of the supervisor to the handlers of this process, and see to it that it is printed once."""
    record = logging.makeLogRecord(log.fields | {"_relayed": True, "_printed": log.printed})
    logger = logging.getLogger(record.name)
    if logger.isEnabledFor(record.levelno):
        logger.handle(record)
    _print_unless_printed(record)


def _print_unless_printed(record: logging.LogRecord) -> None:
    if not hasattr(record, "_accepted") and not getattr(record, "_printed", False):
        with _default.lock or contextlib.nullcontext():
            _default.emit(record)


def _print_once(record: logging.LogRecord) -> bool:
    """The last filter of each handler that prints. The supervisor may not have known of that handler yet."""
    if record.name.startswith("switchyard.worker"):
        record._accepted = True
    return not getattr(record, "_printed", False)
