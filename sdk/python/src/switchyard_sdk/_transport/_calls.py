"""What the transport has to know about each call of the HTTP API."""

import re

_REPORTS = {"tasks:complete", "tasks:fail", "tasks:release", "tasks:extend", "tasks:record", "tasks:journal"}
_URGENT = _REPORTS | {"tasks:watch", "tasks:stream", "tasks:progress", "tasks:resume", "polls:abandon"}
_IDEMPOTENT = _REPORTS | {"tasks:add"}
_IDEMPOTENT_ON_TASK = re.compile(r"/tasks/[^/]+:(cancel|signal)$")


def urgent(path: str) -> bool:
    """A lease depends on the call, so it never waits for the retry budget."""
    return path.rpartition("/")[2] in _URGENT


def can_back_up(method: str, path: str) -> bool:
    """The server answers as soon as it can, and getting the request twice does no harm."""
    call = path.rpartition("/")[2]
    if method == "GET":
        return not call.startswith(("log?", "stream?"))
    return call in _IDEMPOTENT or bool(_IDEMPOTENT_ON_TASK.search(path))
