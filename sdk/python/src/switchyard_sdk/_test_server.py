"""The process of a test's server, whose clock starts at the test's own time."""

import logging
import os
import subprocess
import threading
import time
from pathlib import Path

from .errors import SwitchyardError

log = logging.getLogger("switchyard")

_START_TRIES = 30_000  # A deadline would never come under a frozen clock.
_USAGE_ERROR = 2
# Clocks that differ by fewer seconds count as the same.
_TOLERANCE = 2
_FILE_TIME_ERROR = 0.02


class _Refused(SwitchyardError):
    pass


class Server:
    def __init__(self, program: str, directory: Path) -> None:
        self._program = program
        self._directory = directory
        self._environment = plain_environment()
        self._lock = threading.Lock()
        self._used = False
        self._start()

    def address(self) -> str:
        """A decorator freezes the time only after the fixtures are set up. So an unused server may start again."""
        with self._lock:
            if not self._used and abs(self._offset() - self._first_offset) > _TOLERANCE:
                self.stop()
                self._start()
            self._used = True
            return self._address

    def jumped(self) -> float:
        """Return by how many seconds the test has moved its own clock forward since the start."""
        self.address()
        before = time.time()
        offset = self._offset()
        if self._refused:
            return 0
        if before < self._started_at - _TOLERANCE:
            log.warning("the test's clock has gone back, but the server's cannot; freeze the time before its first use")
        if time.time() == before:  # It is frozen.
            return before - self._started_at
        jump = offset - self._first_offset
        return jump + _FILE_TIME_ERROR if jump > _TOLERANCE else 0

    def stop(self) -> None:
        self._used = True
        self._process.kill()
        self._process.wait()

    def _offset(self) -> float:
        """Return how far the test's clock is ahead of the machine's. No library can fake the time of a file."""
        probe = self._directory / "now"
        probe.write_text(".")
        return time.time() - probe.stat().st_mtime

    def _start(self) -> None:
        self._first_offset = self._offset()
        self._started_at = time.time()
        self._refused = False
        if abs(self._first_offset) > _TOLERANCE:
            try:
                return self._launch("--clock-start", f"@{self._started_at:.6f}")
            except _Refused as error:  # The time is out of its range, or the server is an older one.
                self._refused = True
                log.warning("the test's server keeps the real time, and not the test's: %s", error)
        self._launch()

    def _launch(self, *more: str) -> None:
        file = self._directory / "address"
        output = self._directory / "log"
        file.unlink(missing_ok=True)
        flags = "--test-clock", "--exit-with-parent", "--listen", "127.0.0.1:0", "--address-file", str(file), *more
        with output.open("wb") as stream:
            command = [self._program, "dev", *flags]
            self._process = subprocess.Popen(command, stdout=stream, stderr=stream, env=self._environment)
        try:
            self._address = self._await_address(file, output, bool(more))
        except BaseException:
            self._process.kill()
            self._process.wait()
            raise

    def _await_address(self, file: Path, output: Path, may_refuse: bool) -> str:
        for _ in range(_START_TRIES):
            if file.exists():
                return file.read_text().strip()
            if self._process.poll() is not None:
                break
            time.sleep(0.002)
        if may_refuse and self._process.returncode == _USAGE_ERROR:
            raise _Refused(output.read_text().partition("\n")[0])
        raise SwitchyardError(f"{self._program} has not started:\n{output.read_text()}")


def plain_environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(("SWITCHYARD_", "PYTEST_"))}
