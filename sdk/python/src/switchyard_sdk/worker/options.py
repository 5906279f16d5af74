"""The settings of a worker."""

import msgspec

from ..errors import InvalidArguments

MAX_CONCURRENCY = 50_000
LEVELS = "debug", "info", "warning", "error"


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
    health_address: str = ""
    task_logs: bool = False
    task_log_level: str = "info"
    enforce_concurrency: bool = False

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
        if self.task_log_level not in LEVELS:
            raise InvalidArguments(f"task-log-level must be one of {', '.join(LEVELS)}, not {self.task_log_level!r}")
        port = self.health_address.rpartition(":")[2]
        if self.health_address and not (":" in self.health_address and port.isdecimal() and int(port) < 1 << 16):
            raise InvalidArguments(f"health-address must be HOST:PORT or :PORT, not {self.health_address!r}")
        for queue, weight in self.queues.items():
            if not 0.001 <= weight <= 1e6:
                raise InvalidArguments(f"the weight of queue {queue!r} must be from 0.001 to 1000000, not {weight}")
