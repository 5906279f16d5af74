"""What the hooks of `App.on_outcome` learn."""

from typing import Any, Literal

import msgspec

State = Literal["completed", "retrying", "dead", "cancelled", "superseded", "released"]


class AttemptOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """How an attempt has ended, as the server has stored it."""

    state: State
    """A "released" task was snoozed, suspended or interrupted, and has lost no attempt."""
    result: Any = None
    """As plain JSON."""
    type: str = ""
    """That of the error, such as "ValueError", "Timeout" or "WorkerCrashed". Empty unless the attempt has failed."""
    message: str = ""
    stack: str = ""
    details: Any = None
    exception: BaseException | None = None
    """What the handler has raised, unless its process has ended since."""
    value_error: str = ""
    """Why the app's codecs cannot decode the result, which is then None."""
