"""Adds and inspects the jobs of a queue."""

from dataclasses import dataclass
from datetime import datetime
from typing import Any

from ._errors import require_ok
from ._job import Handler
from ._transport import Transport, wait_for_result
from ._values import Duration, Fields, format_instant, omit_none, parse_instant, to_ms, to_seconds
from ._worker import Worker


@dataclass(frozen=True, kw_only=True)
class Retry:
    """The number of attempts, and the first and the longest delay between them."""

    attempts: int | None = None
    min_delay: Duration | None = None
    max_delay: Duration | None = None


@dataclass(frozen=True)
class Added:
    id: str
    duplicate: bool
    """True if a job with this id was already waiting or running."""


@dataclass(frozen=True, kw_only=True)
class JobInfo:
    """A stored job. `details` has all fields of `queue/get`, such as its history."""

    id: str
    state: str
    payload: Any
    attempts: int
    added_at: datetime
    ended_at: datetime | None
    progress: Any
    result: Any
    error: str | None
    details: dict[str, Any]


class Queue:
    """A queue of jobs. Get one from `Quorate.queue`."""

    def __init__(self, transport: Transport, name: str) -> None:
        self.name = name
        self._transport = transport

    def add(
        self,
        payload: object = None,
        *,
        id: str | None = None,
        replace: bool | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        max_delay: Duration | None = None,
        start_within: Duration | None = None,
        priority: int | None = None,
        key: str | None = None,
        tenant: str | None = None,
        weight: float | None = None,
        retry: Retry | None = None,
        attempt_timeout: Duration | None = None,
    ) -> Added:
        """Adds a job.

        Args:
            payload: JSON data for the handler.
            id: Adds nothing if a job with this id is waiting or running.
            replace: Replaces the job that has this id.
            delay: The job starts no earlier than after this time.
            at: The earliest start, with a time zone.
            max_delay: With `replace`: the job is due at the latest this long after the first add.
            start_within: The job expires unless it starts this soon after its delay.
            priority: Higher goes first.
            key: Jobs with the same key start in order, one at a time.
            tenant: Tenants take turns, however many jobs each has.
            weight: The tenant's share.
            retry: Replaces the queue's policy for this job.
            attempt_timeout: An attempt fails after this time.
        """
        request = omit_none(
            payload=payload,
            id=id,
            replace=replace,
            delayMs=to_ms(delay),
            at=format_instant(at),
            maxDelayMs=to_ms(max_delay),
            startWithinMs=to_ms(start_within),
            priority=priority,
            key=key,
            tenant=tenant,
            weight=weight,
            retry=_format_retry(retry),
            attemptTimeoutMs=to_ms(attempt_timeout),
        )
        result = self._transport.call("write", "queue/add", self.name, request)
        return Added(result["id"], result["duplicate"])

    def get(self, id: str) -> JobInfo | None:
        """Returns a job, or None. A job that is done stays only for the policy's `keep_result`."""
        job = self._transport.call("read", "queue/get", self.name, {"id": id})
        if not job["ok"]:
            return None
        return JobInfo(
            id=job["id"],
            state=job["state"],
            payload=job.get("payload"),
            attempts=job["attempts"],
            added_at=datetime.fromisoformat(job["addedAt"]),
            ended_at=parse_instant(job.get("endedAt")),
            progress=job.get("progress"),
            result=job.get("result"),
            error=job.get("error"),
            details=job,
        )

    def cancel(self, id: str, *, reason: str | None = None) -> None:
        """Cancels a job, or deletes a failed one. Raises `Refused` with "not-found" or "done"."""
        request = omit_none(id=id, reason=reason)
        require_ok(self._transport.call("write", "queue/cancel", self.name, request))

    def result(self, id: str, *, wait: Duration | None = None) -> Any:
        """Waits for a job, and returns its result. The policy must have `keep_result`.

        Raises `Refused` with "failed", "cancelled", "replaced", "expired", "not-found", or
        "timeout" after `wait` (default: no limit).
        """
        result = wait_for_result(self._transport, "queue/result", self.name, id, wait)
        return require_ok(result).get("value")

    def set_policy(
        self,
        *,
        concurrency: int | None = None,
        rate: str | None = None,
        max_waiting: int | None = None,
        retry: Retry | None = None,
        attempt_timeout: Duration | None = None,
        keep_result: Duration | None = None,
        keep_failed: Duration | None = None,
    ) -> None:
        """Replaces the whole stored policy, which applies to the workers of all languages.

        Each option that is left out is dropped. If a TypeScript program defines the queue, leave
        the policy to that program.
        """
        policy = omit_none(
            concurrency=concurrency,
            rate=rate,
            maxWaiting=max_waiting,
            retry=_format_retry(retry),
            timeoutMs=to_ms(attempt_timeout),
            keepResultMs=to_ms(keep_result),
            keepFailedMs=to_ms(keep_failed),
        )
        self._transport.call("repeatable", "queue/setPolicy", self.name, {"policy": policy})

    def work(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        claim_for: Duration = 10,
        drain: Duration = 25,
        poll: Duration = 5,
        stop_on_sigterm: bool = False,
    ) -> Worker:
        """Starts a worker in the background. A job runs at least once, so it may run again.

        Args:
            handler: Gets a `Job`, and returns its result as JSON data.
            concurrency: The most handlers that this worker runs at once, each in a thread.
            claim_for: How long a dead worker keeps a job. A handler learns of a cancellation
                within a third of this time.
            drain: How long a stop waits for running handlers before it cancels them.
            poll: How long one request waits for a job. A stop also waits for that request.
            stop_on_sigterm: Stops the worker on SIGTERM. Only the main thread may ask for this.
        """
        return Worker(
            self._transport,
            self.name,
            handler,
            concurrency=concurrency,
            claim_s=to_seconds(claim_for),
            drain_s=to_seconds(drain),
            poll_s=to_seconds(poll),
            stop_on_sigterm=stop_on_sigterm,
        )


def _format_retry(retry: Retry | None) -> Fields | None:
    if retry is None:
        return None
    return omit_none(
        attempts=retry.attempts, minMs=to_ms(retry.min_delay), maxMs=to_ms(retry.max_delay)
    )
