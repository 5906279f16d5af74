"""Durable steps; see docs/reference/protocol-steps.md.

_calls    the methods of `Job.steps`         _journal  what is recorded, and what this run has used of it
_kinds    what each type of step records
_run      one run of a handler, and its end  _stores   where steps are recorded
_types    the codecs of their values         _local    steps without a server
"""

from ._calls import Steps

__all__ = ["Steps"]
