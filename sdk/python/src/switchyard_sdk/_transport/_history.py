"""The error of a call that has failed in several ways, whose rule is in docs/reference/protocol.md."""

import copy
from collections.abc import Iterable

from .. import _reasons
from ..errors import ServerError, Unavailable


class History:
    """What the failed tries of one call, or of one item of a batch, have told."""

    def __init__(self) -> None:
        self._answer: ServerError | None = None
        """The last error with a reason of the server."""
        self._uncertain: ServerError | None = None
        """That of a try that may have taken effect, if possible with a reason of the server."""

    def note(self, error: ServerError) -> None:
        if error.reason != "UNAVAILABLE":
            self._answer = error
        if error.reason in _reasons.INTERRUPTED:
            self._uncertain = error
        elif error.reason == "UNAVAILABLE" and not isinstance(error.__cause__, ConnectionRefusedError):
            self._uncertain = self._uncertain or error

    def note_backup(self) -> None:
        """A second copy of a try was sent, and its outcome is unknown."""
        self.note(Unavailable("a backup request got no answer"))

    def with_errors(self, errors: Iterable[ServerError]) -> History:
        """Return the history of one item of this call, which has had `errors` of its own."""
        other = copy.copy(self)
        for error in errors:
            other.note(error)
        return other

    def explain(self, last: ServerError) -> ServerError:
        """Return the error of a call that has run out of time with `last`. It has the class of `last`."""
        if last.reason == "UNAVAILABLE":
            return self._unanswered(last)
        if not self._uncertain or last.reason in _reasons.INTERRUPTED:
            return last
        reason = self._uncertain.reason if self._uncertain.reason in _reasons.INTERRUPTED else "OUTCOME_UNKNOWN"
        error = ServerError(reason, f"{last}; another try may have taken effect", last.metadata, last.retry_after)
        error.__cause__ = last
        return error

    def _unanswered(self, last: ServerError) -> ServerError:
        if not self._answer or isinstance(last.__cause__, ServerError):
            return last
        error = Unavailable(f"{self._answer}; another try may have taken effect")
        error.retry_after = last.retry_after
        error.__cause__ = self._answer
        return error
