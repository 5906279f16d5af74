"""Where a worker's processes log to."""

import json
import logging
import sys
from collections.abc import Iterator
from datetime import UTC, datetime

from .._running import current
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
    def filter(self, record: logging.LogRecord) -> bool:
        return not hasattr(record, "_relayed") and bool(super().filter(record))


def configure_logging(options: WorkerOptions) -> None:
    """Log to standard error, unless the program has chosen its own handlers."""
    handler = _Default()
    text = logging.Formatter("%(asctime)s %(levelname)s %(name)s[%(process)d] %(message)s")
    handler.setFormatter(_JSONFormatter() if options.log_format == "json" else text)
    logging.basicConfig(level=options.log_level.upper(), handlers=[handler])


def own_handlers() -> Iterator[logging.Handler]:
    """Yield the handlers that the program has set up, and that the worker's records reach."""
    logger: logging.Logger | None = logging.getLogger("switchyard.worker")
    while logger:
        yield from (handler for handler in logger.handlers if not isinstance(handler, _Default))
        logger = logger.parent if logger.propagate else None


def console_level() -> int:
    """Return from which level on the program's own handlers print the worker's records."""
    levels = (h.level for h in own_handlers() if getattr(h, "stream", None) in (sys.stdout, sys.stderr))
    return max(min(levels, default=NEVER), logging.getLogger("switchyard.worker").getEffectiveLevel())


def pack(record: logging.LogRecord, printed: bool) -> Log:
    fields = {name: getattr(record, name) for name in _RELAYED.split() if hasattr(record, name)}
    return Log(fields | {"msg": logging.Formatter().format(record).encode(errors="replace").decode()}, printed)


def replay(log: Log) -> None:
    """Give a record of the supervisor to the handlers of this process."""
    record = logging.makeLogRecord(log.fields | {"_relayed": True})
    if (logger := logging.getLogger(record.name)).isEnabledFor(record.levelno):
        logger.handle(record)
