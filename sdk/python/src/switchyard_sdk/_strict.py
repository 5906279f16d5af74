"""Warnings about what strict mode does differently. They are logged: `-W error` would turn a warning into a refusal."""

import functools
import logging
import os


def by_default() -> bool:
    return os.environ.get("SWITCHYARD_STRICT", "").strip().lower() in ("1", "true")


@functools.lru_cache(maxsize=1000)
def warn(text: str) -> None:
    """Log a text once."""
    logging.getLogger("switchyard").warning("%s", text)


def advise(problem: str) -> None:
    warn(f"{problem}. App(strict=True) or SWITCHYARD_STRICT=1 prevents this.")
