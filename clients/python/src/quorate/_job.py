"""What a handler gets, and what it may raise."""

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal

from ._errors import QuorateError, is_bad_value
from ._renewal import Renewal
from ._values import Duration

log = logging.getLogger("quorate")


@dataclass(frozen=True, kw_only=True)
class Job:
    """One attempt of a job."""

    id: str
    payload: Any
    effect_key: str
    """The same for all attempts. Pass it to other services as their idempotency key."""
    attempt: int
    max_attempts: int
    snoozes: int
    token: int
    """A fencing token that grows with each claim."""
    key: str | None
    tenant: str | None
    added_at: datetime
    planned_at: datetime | None
    """The planned time, if a schedule has added the job."""
    traceparent: str | None
    """The W3C trace context of the producer."""
    _renewal: Renewal = field(repr=False)

    @property
    def cancelled(self) -> threading.Event:
        """Set when the handler should stop. Then call `raise_if_cancelled`.

        A handler that returns says that the job is done, even after this event is set.
        """
        return self._renewal.interrupted

    def raise_if_cancelled(self) -> None:
        """Raises a `QuorateError` if the handler should stop.

        Its code is CANCELLED if the job was cancelled, TIMEOUT if the attempt took too long, LOST
        if another worker may have the job, and SHUTDOWN if a stop has waited for `drain`.
        """
        self._renewal.check()

    def progress(self, value: object) -> None:
        """Stores JSON data of up to 64 KiB, which `Queue.get` shows.

        Each call is one request. During an outage, the value is dropped and the handler goes on.
        """
        try:
            self._renewal.renew({"progress": value})
        except QuorateError as error:
            if is_bad_value(error):
                raise
            log.warning("the progress of job %s may not be stored: %s", self.id, error)


Handler = Callable[[Job], object]


class Snooze(Exception):
    """Raise this to run the job again after `delay`, or `at` a time. It uses no attempt.

    With `pause`, no worker starts another job of the same key, tenant or queue until then.
    """

    def __init__(
        self,
        delay: Duration | None = None,
        *,
        at: datetime | None = None,
        pause: Literal["key", "tenant", "queue"] | None = None,
        reason: str | None = None,
    ) -> None:
        if (delay is None) == (at is None):
            raise TypeError("Snooze needs either delay or at")
        super().__init__(reason or "the job is to run again later")
        self.delay = delay
        self.at = at
        self.pause = pause
        self.reason = reason


class JobError(Exception):
    """Raise this to fail the job for good. With `retry_after`, it sets the next attempt's delay."""

    def __init__(self, message: str, *, retry_after: Duration | None = None) -> None:
        super().__init__(message)
        self.retry_after = retry_after
