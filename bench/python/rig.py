"""A fresh server, and the processes around it."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from systems import System, Worker

HERE = Path(__file__).parent


def wait_for(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"gave up waiting for {what}")
        time.sleep(0.005)


class Rig:
    def __init__(
        self, stack: contextlib.ExitStack, directory: Path, system: System, synced: bool, program: str
    ) -> None:
        self.system, self._stack = system, stack
        self._counters = directory / "counters"
        self._counters.write_bytes(bytes(8 * 4096))
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.env = os.environ | {
            "PATH": sysconfig.get_path("scripts") + os.pathsep + os.environ["PATH"],
            "BENCH_COUNTERS": str(self._counters),
            "BENCH_REDIS": f"redis://127.0.0.1:{self.port}",
            "SWITCHYARD_ADDRESS": f"127.0.0.1:{self.port}",
            "C_FORCE_ROOT": "1",
            "PYTHONWARNINGS": "ignore",
        }
        self._syncs = synced and system.name != "switchyard"
        if system.name == "switchyard":
            server = [program, "dev", "--data", f"{directory}/data", "--listen", f"127.0.0.1:{self.port}"]
        else:
            server = ["redis-server", "--bind", "127.0.0.1", "--port", str(self.port), "--dir", str(directory)]
            server += ["--appendonly", "yes", "--appendfsync", "always"] * synced
        self.start(server, env={"PATH": os.environ["PATH"]}, stderr=subprocess.DEVNULL)
        wait_for(self._listens, "the server")

    def start(self, command: list[str], **options: Any) -> subprocess.Popen[str]:
        options = {"env": self.env, "stdout": subprocess.DEVNULL} | options
        process = subprocess.Popen(command, cwd=HERE, text=True, start_new_session=True, **options)
        self._stack.enter_context(process)
        self._stack.callback(_kill, process.pid)
        return process

    def work(self, worker: Worker) -> int:
        """Start a worker, and return the process of its first copy."""
        return [self.start(worker.command.split()).pid for _ in range(worker.copies)][0]  # noqa: RUF015

    def fill(self, handler: str) -> None:
        self._sync("no")
        command = [sys.executable, "client.py", self.system.module, "fill", handler, str(self.system.backlog // 2)]
        if any([process.wait() for process in [self.start(command), self.start(command)]]):  # noqa: C419
            raise RuntimeError("cannot add the backlog")
        self._sync("always")

    def completed(self) -> int:
        return sum(memoryview(self._counters.read_bytes()).cast("q"))

    def calls(self, module: str, function: str, processes: int, callers: int) -> tuple[float, list[float]]:
        """Return calls per second, and the sorted times of all calls."""
        command = [sys.executable, "client.py", module, function, str(callers), "2"]
        clients = [self.start(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) for _ in range(processes)]
        for client in clients:
            if not client.stdout or client.stdout.readline() != "ready\n":
                raise RuntimeError("a client has failed")
        for client in clients:
            print(file=client.stdin, flush=True)
        reports = [json.loads(client.communicate()[0]) for client in clients]
        times = sorted(t for report in reports for t in report["times"])
        return len(times) / max(report["seconds"] for report in reports), times

    def _sync(self, policy: str) -> None:
        if self._syncs:
            command = ["redis-cli", "-p", str(self.port), "config", "set", "appendfsync", policy]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


def _kill(group: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)


@contextlib.contextmanager
def rig(system: System, synced: bool, program: str) -> Iterator[Rig]:
    parent = os.environ.get("BENCH_DIR", "/var/tmp")
    with tempfile.TemporaryDirectory(dir=parent) as directory, contextlib.ExitStack() as stack:
        yield Rig(stack, Path(directory), system, synced, program)


def resident(pid: int) -> int:
    """Return the resident bytes of a process and its descendants. Shared pages count for each."""
    children = [int(c) for file in Path(f"/proc/{pid}/task").glob("*/children") for c in file.read_text().split()]
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGESIZE") + sum(map(resident, children))
