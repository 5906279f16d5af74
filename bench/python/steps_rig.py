"""Fresh servers of Switchyard, PostgreSQL and Temporal, and the processes around them."""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rig import HERE, wait_for

TEMPORAL = str(HERE / ".venv-temporal/bin/temporal")


def postgres(program: str) -> str:
    return str(max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).with_name(program))


class Rig:
    def __init__(self, stack: contextlib.ExitStack, directory: Path) -> None:
        self._stack, self._directory = stack, directory
        self._processes: list[subprocess.Popen[bytes]] = []
        self._counters = directory / "counters"
        self._counters.write_bytes(bytes(8 * 4096))
        with socket.create_server(("127.0.0.1", 0)) as free:
            self._port = str(free.getsockname()[1])
        self.address = f"127.0.0.1:{self._port}"
        self.env = {"PATH": os.environ["PATH"], "HOME": str(directory)}
        self.env |= {"BENCH_COUNTERS": str(self._counters), "BENCH_ADDRESS": self.address}

    @property
    def server_pid(self) -> int:
        return self._processes[0].pid

    def serve(self, system: str, switchyard: str) -> None:
        data = str(self._directory / "data")
        if system == "switchyard":
            self._start(
                [switchyard, "dev", "--data", data, "--listen", self.address, "--pprof"], stderr=subprocess.DEVNULL
            )
            probe = [switchyard, "queue", "list", "--address", self.address]
        elif system == "temporal":
            flags = "--headless", "--ip", "127.0.0.1", "--port", self._port, "--db-filename", data
            wal = "--sqlite-pragma=journal_mode=WAL", "--sqlite-pragma=synchronous=FULL"
            self._start([TEMPORAL, "server", "start-dev", *flags, *wal], stderr=subprocess.DEVNULL)
            probe = [TEMPORAL, "workflow", "count", "--address", self.address]
        else:
            options: dict[str, Any] = {"cwd": self._directory, "stderr": subprocess.DEVNULL}
            if os.getuid() == 0:  # PostgreSQL refuses to run as root.
                options["user"] = "postgres"
                shutil.chown(self._directory, "postgres")
            init = [postgres("initdb"), "-D", data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"]
            subprocess.run(init, check=True, stdout=subprocess.DEVNULL, **options)
            where = "-h", "127.0.0.1", "-p", self._port
            self._start([postgres("postgres"), "-D", data, "-k", data, *where], signal.SIGQUIT, **options)
            probe = [postgres("pg_isready"), *where]
        wait_for(
            lambda: self._alive() and not subprocess.run(probe, env=self.env, capture_output=True).returncode, system
        )

    def python(self, *arguments: str) -> None:
        self._start([sys.executable, *arguments])

    def work(self, *flags: str) -> None:
        self.python("-m", "switchyard_sdk", "work", "steps_switchyard:app", "--log-level=warning", *flags)

    def counts(self) -> list[int]:
        """Return the number of steps of each process that has run any."""
        self._alive()
        return [n for n in memoryview(self._counters.read_bytes()).cast("q") if n]

    def _alive(self) -> bool:
        for process in self._processes:
            if process.poll() is not None:
                raise RuntimeError(f"{process.args!r} has ended")
        return True

    def _start(self, command: list[str], stop: int = signal.SIGKILL, **options: Any) -> None:
        process = subprocess.Popen(command, env=self.env, stdout=subprocess.DEVNULL, **{"cwd": HERE} | options)
        self._processes.append(self._stack.enter_context(process))
        self._stack.callback(process.send_signal, stop)


@contextlib.contextmanager
def fresh(system: str, switchyard: str) -> Iterator[Rig]:
    parent = os.environ.get("BENCH_DIR", "/var/tmp")
    with tempfile.TemporaryDirectory(dir=parent) as directory, contextlib.ExitStack() as stack:
        rig = Rig(stack, Path(directory))
        rig.serve(system, switchyard)
        yield rig
