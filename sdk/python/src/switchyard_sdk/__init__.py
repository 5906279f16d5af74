"""Typed background tasks on Switchyard.

Declare tasks with `App.task`, add them with `Task.add`, and run them with `switchyard-py work module:app`.
"""

from ._config import Settings
from ._outbox import first_time, first_time_async
from ._selection import ErasureSelection
from ._unique import CancelledTask, CancelledTasks
from ._wire import Progress, Sent, Signaled, TaskInfo
from .app import App, Resource
from .batching import BatchItem
from .erasures import Erasure, ErasureGap, ErasureIncomplete, Erasures, PendingMember
from .errors import (
    BatchError,
    Cancelled,
    HoldFairnessKey,
    HoldLimit,
    HoldQueue,
    InvalidArguments,
    InvalidEnvelope,
    InvalidStep,
    KeyDestroyed,
    NotRetryable,
    ResultUnavailable,
    RetryAfter,
    ServerError,
    ServerTooOld,
    Snooze,
    StepFailed,
    Suspended,
    SwitchyardError,
    TaskFailed,
    Unavailable,
    ValueUnavailable,
)
from .failed import FailedTask
from .handle import Handle
from .history import LogLine, StepInfo, StreamEntry
from .job import Job, current_job
from .limits import Limit, LimitRate, Limits, LimitUser
from .options import Options, Retry, Unique
from .outcome import AttemptOutcome
from .queues import QueueInfo, Queues, QueueSettings
from .streams import Stream
from .task import Prepared, Task
lazy from .steps import Message, Steps, Wait  # A program that only adds tasks need not import it.

__all__ = [
    "App",
    "AttemptOutcome",
    "BatchError",
    "BatchItem",
    "Cancelled",
    "CancelledTask",
    "CancelledTasks",
    "Erasure",
    "ErasureGap",
    "ErasureIncomplete",
    "ErasureSelection",
    "Erasures",
    "FailedTask",
    "Handle",
    "HoldFairnessKey",
    "HoldLimit",
    "HoldQueue",
    "InvalidArguments",
    "InvalidEnvelope",
    "InvalidStep",
    "Job",
    "KeyDestroyed",
    "Limit",
    "LimitRate",
    "LimitUser",
    "Limits",
    "LogLine",
    "Message",
    "NotRetryable",
    "Options",
    "PendingMember",
    "Prepared",
    "Progress",
    "QueueInfo",
    "QueueSettings",
    "Queues",
    "Resource",
    "ResultUnavailable",
    "Retry",
    "RetryAfter",
    "Sent",
    "ServerError",
    "ServerTooOld",
    "Settings",
    "Signaled",
    "Snooze",
    "StepFailed",
    "StepInfo",
    "Steps",
    "Stream",
    "StreamEntry",
    "Suspended",
    "SwitchyardError",
    "Task",
    "TaskFailed",
    "TaskInfo",
    "Unavailable",
    "Unique",
    "ValueUnavailable",
    "Wait",
    "current_job",
    "first_time",
    "first_time_async",
]
