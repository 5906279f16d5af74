"""The features of the server that this package needs."""

import re
from collections.abc import Iterator

import msgspec

# A server without a feature rejects the fields and paths that belong to it, but does not know its name.
ALWAYS = ("results", "progress", "watch_leases", "timeouts", "error_parts", "only_kinds", "schedule_owners")
_STEP_CALL = r":(record|journal|log|signal|redriveFromStep)$|/tasks/[^/]+/(steps|log)\?"
_ERASURE_CALL = r"/v1/namespaces/[^/]+/(erasures|tasks:erase)"
PARALLEL_WAITS = "parallel_waits"
FAILED_STEPS = "failed_steps"
WAIT_ADDRESSES = "wait_addresses"
FINISH_STEPS = "finish_steps"
RENAMED_STEPS = "renamed_steps"
LARGE_GATHERS = "large_gathers"
RUN_WARNINGS = "run_warnings"
DEFERRED_TIMEOUTS = "deferred_timeouts"
ENCODED_ERRORS = "encoded_errors"
LIMITS = "limits"
_LIMIT_CALL = r"/v1/namespaces/[^/]+/(limits|queues/[^/]+/tasks:(take|correct)Cost)"
_STREAM_CALL = r"/tasks:stream$|/tasks/[^/]+/stream\?"
OF_STEPS = frozenset({PARALLEL_WAITS, WAIT_ADDRESSES, FINISH_STEPS, RENAMED_STEPS, LARGE_GATHERS, RUN_WARNINGS})
JOURNAL_VERSION = 2
OF_ORDERED_JOURNALS = ("steps", PARALLEL_WAITS, "messages")
_OF_FIELD = {"on_failure": "failure_handlers", "rate_burst": "rate_burst", "children_inherit": PARALLEL_WAITS}
_OF_FIELD |= dict.fromkeys(("on_cancel", "skipHandled", "keepStarted"), "handled_failures")
_OF_FIELD |= dict.fromkeys(("fromStep", "limit_dead_runs"), "step_operations")
_OF_FIELD |= dict.fromkeys(("cost", "limit", "breaker"), LIMITS)


def needed(path: str, body: bytes | None) -> list[str]:
    """Return what a request needs beyond ALWAYS."""
    if re.match(_ERASURE_CALL, path):
        return ["erasure"]
    if re.match(_LIMIT_CALL, path):
        return [LIMITS]
    if path.endswith(":hold"):
        return ["holds", *_of_body(body)]
    if path.endswith(":send"):
        return ["messages"]
    if re.search(_STREAM_CALL, path):
        return ["streams"]
    if path.endswith(":cancelUnique"):
        return ["cancel_unique"]
    if path.endswith(":signal") and "address" in msgspec.json.decode(body or b"{}", type=dict[str, msgspec.Raw]):
        return [WAIT_ADDRESSES]
    if "/tasks:find?" in path:
        return ["history"]
    if "filter.noChildren=" in path:
        return ["full_search"]
    if "filter.step=" in path:
        return ["step_operations"]
    if re.search(_STEP_CALL, path):
        return ["steps", LIMITS] if LIMITS in _of_body(body) else ["steps"]
    return _of_body(body)


def _of_body(body: bytes | None) -> list[str]:
    try:
        return sorted(set(_of(msgspec.json.decode(body or b"{}"))))
    except msgspec.DecodeError, RecursionError:
        return []


def _of(message: object) -> Iterator[str]:
    if isinstance(message, list):
        for item in message:
            yield from _of(item)
    elif isinstance(message, dict):
        for name, value in message.items():
            if name in _OF_FIELD:
                yield _OF_FIELD[name]
            if name not in ("json", "headers", "cost"):
                yield from _of(value)
