"""A synchronous client of Quorate's HTTP protocol. Start with `Quorate`."""

from ._client import Quorate
from ._errors import QuorateError, Refused
from ._job import Job, JobError, Snooze
from ._limit import Admission, Limit, Reservation
from ._lock import HeldLock
from ._once import Once, OnceAttempt, OnceResult
from ._queue import Added, JobInfo, Queue, Retry
from ._saga import Saga, Started
from ._values import Duration
from ._worker import Worker

__all__ = [
    "Added",
    "Admission",
    "Duration",
    "HeldLock",
    "Job",
    "JobError",
    "JobInfo",
    "Limit",
    "Once",
    "OnceAttempt",
    "OnceResult",
    "Queue",
    "Quorate",
    "QuorateError",
    "Refused",
    "Reservation",
    "Retry",
    "Saga",
    "Snooze",
    "Started",
    "Worker",
]
