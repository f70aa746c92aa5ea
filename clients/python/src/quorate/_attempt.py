"""Runs the handler for one claimed job, and reports the outcome.

Invariants:
- Nothing that a handler returns or raises ends the worker.
- The claim is renewed until the outcome has arrived.
- A job is never given back while its handler runs.
"""

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime

from ._errors import QuorateError, is_bad_value, is_temporary
from ._job import Handler, Job, JobError, Snooze
from ._renewal import Renewal
from ._transport import Transport, backoff_delays
from ._values import (
    TEXT_LENGTH_KEPT,
    Fields,
    format_error,
    format_instant,
    format_stack,
    omit_none,
    parse_instant,
    to_ms,
)

log = logging.getLogger("quorate")


class Attempt:
    def __init__(
        self, transport: Transport, queue: str, claim: Fields, claim_s: float, requested_at: float
    ) -> None:
        # A job that has lost two claims may be what kills its workers.
        self.is_suspect: bool = claim["lostClaims"] >= 2
        self._transport = transport
        self._queue = queue
        self._claim = claim
        self._abandoned = threading.Event()
        self._renewal = Renewal(
            transport,
            "queue/extend",
            queue,
            {"claimId": claim["claimId"], "claimMs": to_ms(claim_s)},
            ttl_s=claim_s,
            requested_at=requested_at,
        )

    def run(self, handler: Handler) -> None:
        with self._renewal, self._time_limit():
            try:
                self._handle(handler)
            except Exception as error:
                if isinstance(error, QuorateError) and not is_bad_value(error):
                    log.error("%s: the outcome was not reported: %s", self._title(), error)
                else:
                    self._fail_unstorable(error)

    def cancel_for_shutdown(self) -> None:
        self._renewal.interrupt("SHUTDOWN", "the worker is stopping")

    def abandon(self) -> None:
        """Ends the repetition of an outcome. The claim then expires."""
        self._abandoned.set()

    def _handle(self, handler: Handler) -> None:
        job = self._job()
        try:
            job.raise_if_cancelled()
            result = handler(job)
        except Snooze as snooze:
            self._report(
                "snooze",
                delayMs=to_ms(snooze.delay),
                at=format_instant(snooze.at),
                pause=snooze.pause,
                reason=snooze.reason and snooze.reason[:TEXT_LENGTH_KEPT],
            )
        except BaseException as error:  # Even `sys.exit()` fails only the attempt.
            self._report_error(error)
        else:
            self._report("complete", result=result)

    def _report_error(self, error: BaseException) -> None:
        reason = self._renewal.reason
        is_interrupted = reason is not None and reason.code in ("SHUTDOWN", "LOST")
        if is_interrupted and not isinstance(error, JobError):
            self._report("release")
            return
        if error is not reason:
            log.warning("%s: the handler has raised", self._title(), exc_info=error)
        retry: Fields = {}
        if isinstance(error, JobError):
            delay_ms = to_ms(error.retry_after)
            retry = {"final": True} if delay_ms is None else {"delayMs": delay_ms}
        self._report("fail", error=format_error(error), stack=format_stack(error), **retry)

    def _fail_unstorable(self, cause: Exception) -> None:
        """Fails the job for good. Otherwise it would run again with the same outcome."""
        message = f"the handler's outcome cannot be stored: {cause}"[:TEXT_LENGTH_KEPT]
        log.warning("%s: %s", self._title(), message)
        try:
            self._report("fail", error=message, final=True)
        except QuorateError as error:
            log.error("%s: the failure was not reported: %s", self._title(), error)

    def _report(self, method: str, **fields: object) -> None:
        """Repeats an outcome until it arrives. A late one counts unless another worker has run."""
        request = omit_none(claimId=self._claim["claimId"], **fields)
        for delay_s in backoff_delays():
            try:
                result = self._transport.call(
                    "repeatable", f"queue/{method}", self._queue, request, retry_for_s=0
                )
            except QuorateError as error:
                if not is_temporary(error) or self._abandoned.wait(delay_s):
                    raise
                continue
            if result.get("reason") == "lost":
                log.info("%s: the outcome does not count: %s", self._title(), result["why"])
            return

    @contextmanager
    def _time_limit(self) -> Iterator[None]:
        """The server fails a slow attempt by itself. This tells the handler without delay."""
        timeout_ms = self._claim.get("attemptTimeoutMs")
        if timeout_ms is None:
            yield
            return
        reason = ("TIMEOUT", f"the attempt took more than {timeout_ms} ms")
        timer = threading.Timer(timeout_ms / 1000, self._renewal.interrupt, reason)
        timer.daemon = True
        timer.start()
        try:
            yield
        finally:
            timer.cancel()

    def _title(self) -> str:
        return f"job {self._claim['id']} of {self._queue}"

    def _job(self) -> Job:
        claim = self._claim
        return Job(
            id=claim["id"],
            payload=claim.get("payload"),
            effect_key=claim["effectKey"],
            attempt=claim["attempt"],
            max_attempts=claim["maxAttempts"],
            snoozes=claim["snoozes"],
            token=claim["token"],
            key=claim.get("key"),
            tenant=claim.get("tenant"),
            added_at=datetime.fromisoformat(claim["addedAt"]),
            planned_at=parse_instant(claim.get("plannedAt")),
            traceparent=claim.get("traceparent"),
            _renewal=self._renewal,
        )
