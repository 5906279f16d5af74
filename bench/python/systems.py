"""The systems, and the settings of their workers. Each is tried, and the best counts."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Worker:
    command: str
    copies: int = 1
    handler: str = ""
    """If it is not that of the row."""


@dataclass(frozen=True)
class System:
    name: str
    package: str
    adds: list[str]
    call: str
    idle: Worker
    """One child, where the system has children."""
    workers: dict[str, list[Worker]]
    backlog: int

    @property
    def module(self) -> str:
        return "on_" + self.name


OURS = "switchyard-py work on_switchyard:app --log-level error"
CELERY = "celery -q -A on_celery worker -l error --without-gossip --without-mingle --without-heartbeat"
DRAMATIQ = "on_dramatiq --skip-logging"
TASKIQ = "taskiq worker on_taskiq:broker --log-level ERROR"

SYSTEMS = [
    System(
        "switchyard",
        "switchyard_sdk",
        ["add", "add_async"],
        "call",
        Worker(OURS),
        {
            "empty": [Worker(OURS), Worker(f"{OURS} -p 2")],
            "sleep": [
                Worker(OURS),
                Worker(f"{OURS} --concurrency 1000"),
                Worker(f"{OURS} -p 2 --concurrency 1000"),
                Worker(f"{OURS} -p 2 --threads 200", handler="sleep_in_thread"),
            ],
        },
        200_000,
    ),
    System(
        "celery",
        "celery.app.base",
        ["add"],
        "call",
        Worker(f"{CELERY} -c 1"),
        {
            "empty": [
                Worker(f"{CELERY} -c 2 --prefetch-multiplier 100"),
                Worker(f"{CELERY} -P solo --prefetch-multiplier 100", 2),
                Worker(f"{CELERY} -P gevent -c 200", 2),
            ],
            "sleep": [Worker(f"{CELERY} -c 24 --prefetch-multiplier 20"), Worker(f"{CELERY} -P gevent -c 200", 2)],
        },
        6000,
    ),
    System(
        "dramatiq",
        "dramatiq.brokers.redis",
        ["add"],
        "call",
        Worker(f"dramatiq {DRAMATIQ} -p 1 -t 8"),
        {
            "empty": [
                Worker(f"dramatiq {DRAMATIQ} -p 2 -t 8"),
                Worker(f"dramatiq {DRAMATIQ} -p 2 -t 64"),
                Worker(f"dramatiq-gevent {DRAMATIQ} -p 2 -t 200"),
            ],
            "sleep": [Worker(f"dramatiq {DRAMATIQ} -p 2 -t 100"), Worker(f"dramatiq-gevent {DRAMATIQ} -p 2 -t 200")],
        },
        16_000,
    ),
    System(
        "taskiq",
        "taskiq_redis",
        ["add_async"],
        "call_async",
        Worker(f"{TASKIQ} --workers 1"),
        {
            "empty": [
                Worker(f"{TASKIQ} --workers 2 --max-async-tasks 100 --max-prefetch 100"),
                Worker(f"{TASKIQ} --workers 2 --max-async-tasks 500 --max-prefetch 500"),
            ],
            "sleep": [
                Worker(f"{TASKIQ} --workers 2 --max-async-tasks 100 --max-prefetch 100"),
                Worker(f"{TASKIQ} --workers 2 --max-async-tasks 500 --max-prefetch 500"),
            ],
        },
        20_000,
    ),
]
