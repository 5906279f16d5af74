"""The IDs of new tasks."""

import os
import time


def new_id() -> str:
    """Return a UUID of version 7, which the server stores faster than a random one."""
    t = f"{time.time_ns() // 1_000_000:012x}"
    r = os.urandom(10).hex()
    return f"{t[:8]}-{t[8:]}-7{r[:3]}-{'89ab'[int(r[3], 16) & 3]}{r[4:7]}-{r[7:19]}"
