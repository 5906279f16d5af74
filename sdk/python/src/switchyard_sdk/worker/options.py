"""The settings of a worker."""

from __future__ import annotations

import json
import logging
from datetime import UTC, datetime

import msgspec

from ..errors import InvalidArguments

MAX_CONCURRENCY = 50_000


class WorkerOptions(msgspec.Struct, frozen=True, kw_only=True):
    """`switchyard-py work --help` describes them. Times are in seconds."""

    queues: dict[str, float] = {}
    strict_order: bool = False
    processes: int = 1
    concurrency: int = 200
    threads: int = 8
    max_tasks: int = 0
    max_memory: int = 0
    default_timeout: float = 1800
    kill_after: float = 5
    stop_timeout: float = 17
    poll_wait: float = 20
    version: str = ""
    sticky_worker: str = ""
    reload: bool = False
    log_level: str = "info"
    log_format: str = "text"

    def __post_init__(self) -> None:
        year = 365 * 86400
        ranges: dict[str, tuple[float, float]] = {
            "processes": (1, 1024),
            "concurrency": (1, MAX_CONCURRENCY),
            "threads": (1, 4096),
            "max_tasks": (0, 2**62),
            "max_memory": (0, 2**62),
            "default_timeout": (0, year),
            "kill_after": (0, year),
            "stop_timeout": (0, year),
            "poll_wait": (1, 60),
        }
        for name, (least, most) in ranges.items():
            if not least <= (value := getattr(self, name)) <= most:
                raise InvalidArguments(f"{name.replace('_', '-')} must be from {least} to {most}, not {value}")
        for queue, weight in self.queues.items():
            if not 0.001 <= weight <= 1e6:
                raise InvalidArguments(f"the weight of queue {queue!r} must be from 0.001 to 1000000, not {weight}")


class _JSONFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        from ..job import current

        line = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(),
            "level": record.levelname,
            "logger": record.name,
            "pid": record.process,
            "message": record.getMessage(),
        }
        if job := current.get(None):
            line |= {"queue": job.queue, "kind": job.kind, "task": job.id, "attempt": job.attempt}
        if record.exc_info:
            line["stack"] = self.formatException(record.exc_info)
        return json.dumps(line)


def configure_logging(options: WorkerOptions) -> None:
    """Log to standard error, unless the program has chosen its own handlers."""
    handler = logging.StreamHandler()
    text = logging.Formatter("%(asctime)s %(levelname)s %(name)s[%(process)d] %(message)s")
    handler.setFormatter(_JSONFormatter() if options.log_format == "json" else text)
    logging.basicConfig(level=options.log_level.upper(), handlers=[handler])
