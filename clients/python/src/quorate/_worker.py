"""Claims jobs, runs each in a thread, and stops gracefully.

Invariants:
- The worker claims no more jobs than it has free slots.
- No handler starts for a job that arrives after a stop has begun. The job is given back.
"""

import inspect
import logging
import threading
import time
from queue import SimpleQueue
from typing import Self

from . import _sigterm
from ._attempt import Attempt
from ._errors import QuorateError
from ._job import Handler
from ._transport import WAIT_MAX_S, Transport, backoff_delays
from ._values import Fields, to_ms

log = logging.getLogger("quorate")

CLAIM_LIMIT_MAX = 100
GRACE_S = 3.0
"""How long a stop waits for the handlers that it has cancelled."""
FATAL_CODES = ("CONFIG", "INVALID", "PERMISSION_DENIED", "UNAUTHENTICATED")
"""The errors of a claim that need a person. The worker outlasts all others."""


class Worker:
    """Runs jobs in the background. Get one from `Queue.work`. Leaving a `with` block stops it."""

    def __init__(
        self,
        transport: Transport,
        queue: str,
        handler: Handler,
        *,
        concurrency: int,
        claim_s: float,
        drain_s: float,
        poll_s: float,
        stop_on_sigterm: bool,
    ) -> None:
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler must not be async; call asyncio.run inside it")
        if concurrency < 1:
            raise QuorateError("INVALID", "concurrency must be at least 1")
        if not 0 < poll_s <= WAIT_MAX_S:
            raise QuorateError("INVALID", "poll must be more than 0, and at most 60 seconds")
        self._transport = transport
        self._queue = queue
        self._handler = handler
        self._concurrency = concurrency
        self._claim_s = claim_s
        self._drain_s = min(drain_s, threading.TIMEOUT_MAX)
        self._poll_s = poll_s

        self._changed = threading.Condition()
        self._running: set[Attempt] = set()
        self._is_claiming = True
        self._error: Exception | None = None
        # Unlike an Event, a SimpleQueue is safe to use in a signal handler.
        self._stop_requests: SimpleQueue[None] = SimpleQueue()
        self._stopping = threading.Event()
        self._stopped = threading.Event()

        if stop_on_sigterm:
            _sigterm.add_listener(self.request_stop)
        for target in (self._claim_until_stopped, self._stop_on_request):
            threading.Thread(target=target, name=f"quorate-worker-{queue}", daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def request_stop(self) -> None:
        """Begins a stop, and returns at once. Handlers and signal handlers may call it."""
        self._stop_requests.put(None)

    def stop(self) -> None:
        """Claims no more jobs, and waits for the running handlers.

        After `drain`, it cancels them and waits 3 s more. The job of a handler that then raises
        goes to another worker, and loses no attempt. A handler that goes on keeps its job until
        it ends or the process exits.
        """
        self.request_stop()
        self.wait()

    def wait(self) -> None:
        """Blocks until the worker has stopped. Raises the error that has stopped it, if any."""
        # A signal that reaches another thread does not end a wait, and its handler runs only here.
        while not self._stopped.wait(0.5):
            pass
        if self._error is not None:
            raise self._error

    def _claim_until_stopped(self) -> None:
        try:
            while (slots := self._wait_for_slots()) > 0:
                claims, requested_at = self._claim(slots)
                for claim in claims:
                    self._start(claim, requested_at)
        except Exception as error:
            log.error("the worker of %s stops: %s", self._queue, error)
            self._error = error
            self.request_stop()
        finally:
            with self._changed:
                self._is_claiming = False
                self._changed.notify_all()

    def _wait_for_slots(self) -> int:
        """Returns the number of jobs to claim, or 0 once a stop has begun."""
        with self._changed:
            while not self._stopping.is_set():
                slots = self._concurrency - len(self._running)
                if slots > 0 and not any(attempt.is_suspect for attempt in self._running):
                    return min(slots, CLAIM_LIMIT_MAX)
                self._changed.wait()
        return 0

    def _claim(self, limit: int) -> tuple[list[Fields], float]:
        """Returns the claims, and when they were requested. If a response is lost, they expire."""
        request = {"limit": limit, "claimMs": to_ms(self._claim_s), "waitMs": to_ms(self._poll_s)}
        delays = backoff_delays()
        logged_code = None
        while True:
            requested_at = time.monotonic()
            try:
                result = self._transport.call(
                    "repeatable", "queue/claim", self._queue, request, retry_for_s=0
                )
            except QuorateError as error:
                if error.code in FATAL_CODES:
                    raise
                if error.code != logged_code:
                    log.warning("the worker of %s cannot claim jobs now: %s", self._queue, error)
                    logged_code = error.code
                if self._stopping.wait(next(delays)):
                    return [], requested_at
            else:
                return result["jobs"], requested_at

    def _start(self, claim: Fields, requested_at: float) -> None:
        attempt = Attempt(self._transport, self._queue, claim, self._claim_s, requested_at)
        name = f"quorate-job-{self._queue}"
        with self._changed:
            if self._stopping.is_set():
                attempt.cancel_for_shutdown()
            threading.Thread(target=self._run, args=(attempt,), name=name, daemon=True).start()
            self._running.add(attempt)

    def _run(self, attempt: Attempt) -> None:
        try:
            attempt.run(self._handler)
        finally:
            with self._changed:
                self._running.remove(attempt)
                self._changed.notify_all()

    def _stop_on_request(self) -> None:
        self._stop_requests.get()
        with self._changed:
            self._stopping.set()
            self._changed.notify_all()
            if not self._changed.wait_for(self._is_idle, self._drain_s):
                for attempt in self._running:
                    attempt.cancel_for_shutdown()
                self._changed.wait_for(self._is_idle, GRACE_S)
            for attempt in self._running:
                attempt.abandon()
            if self._running:
                log.warning("%d jobs of %s have outlasted a stop", len(self._running), self._queue)
        _sigterm.remove_listener(self.request_stop)
        self._stopped.set()

    def _is_idle(self) -> bool:
        return not self._running and not self._is_claiming
