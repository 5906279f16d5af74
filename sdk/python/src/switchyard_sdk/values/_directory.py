"""A store for offloaded values, with one file for each."""

import os
from pathlib import Path


class Directory:
    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = Path(path).absolute()

    def put(self, name: str, data: bytes) -> None:
        """The file appears whole, and is on disk when this returns."""
        _create(self._path)
        temporary = self._path / f".{os.urandom(16).hex()}.tmp"
        try:
            with temporary.open("xb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            temporary.replace(self._path / name)
        finally:
            temporary.unlink(missing_ok=True)
        _sync(self._path)

    def get(self, name: str) -> bytes:
        try:
            return (self._path / name).read_bytes()
        except FileNotFoundError:
            self._path.stat()  # Without its directory, the store is down.
            raise


def _create(directory: Path) -> None:
    if not directory.is_dir():
        _create(directory.parent)
        directory.mkdir(exist_ok=True)
        _sync(directory.parent)


def _sync(directory: Path) -> None:
    if os.name == "nt":  # Windows cannot open a directory.
        return
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
