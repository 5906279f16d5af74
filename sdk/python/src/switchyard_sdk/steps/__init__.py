"""Durable steps; see docs/reference/protocol-steps.md.

The API:
    _calls      the methods of `Job.steps`
    _step       what all types of steps share; _function, _waits and _children have the types
    _types      the codecs of their values
    _failures   step failures that match the class that was raised

Decisions, without I/O or a clock:
    _scheduler  which call goes on next, and when the run ends
    _journal    what is recorded, and what this run has used of it
    _names      renamed steps, idempotency keys and addresses
    _order      the order of outcomes
    _expiries   the entries for timeouts of asyncio
    _pace       how long to wait for a handler's branches
    _reactions  which calls follow directly from an outcome
    _markers    the entries that make a replay wait for the other calls
    _outbox     what to send next
    _parts      how a large gather is divided
    _digests    which entry belongs to which child

Carrying them out:
    _run        one run of a handler; _execution.local_run is the same without a server
    _fast_path  the fast path for a step with nothing beside it
    _requests   requests
    _records    the encoding of their values
    _branches   what the handler is doing, from _tasks and _timeouts for asyncio and from _pools for threads
    _timers     control over the timers of those timeouts
    _wakeups    calls after a delay, or when an event loop has settled
"""

from ._calls import Steps
from ._waits import Message, Wait

__all__ = ["Message", "Steps", "Wait"]
