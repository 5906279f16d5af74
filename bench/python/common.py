"""What the handlers of all systems do: count themselves in shared memory."""

import mmap
import os

PAYLOAD = "x" * 256
SLEEP = 0.01
SLOTS = 4096
REDIS = os.environ.get("BENCH_REDIS", "")
RESULTS = bool(os.environ.get("BENCH_RESULTS"))

with open(os.environ["BENCH_COUNTERS"], "r+b") as file:
    counters = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")


def count() -> None:
    counters[os.getpid() % SLOTS] += 1
