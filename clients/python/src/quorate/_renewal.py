"""Keeps a lease or a claim alive while work runs.

Invariants:
- The local deadline counts from the moment a request was sent, so the server's is never earlier.
- `interrupted` is set at the local deadline, even if the server does not answer.
- The first reason for an interruption stays.
"""

import logging
import threading
import time
from typing import Self

from ._errors import QuorateError
from ._transport import SILENCE_S, Transport, backoff_delays
from ._values import Fields

log = logging.getLogger("quorate")


class Renewal:
    """Calls `method` three times in each `ttl_s`, for as long as its `with` block runs."""

    def __init__(
        self,
        transport: Transport,
        method: str,
        name: str,
        fields: Fields,
        *,
        ttl_s: float,
        requested_at: float,
    ) -> None:
        self.interrupted = threading.Event()
        self.reason: QuorateError | None = None
        self._transport = transport
        self._method = method
        self._name = name
        self._fields = fields
        self._ttl_s = ttl_s
        self._renewed_at = requested_at
        self._ended = threading.Event()
        self._mutex = threading.Lock()

    def __enter__(self) -> Self:
        # After a long wait, the time of the request says too little about the deadline.
        if self._until_due_s() <= 0:
            self._renew_until(time.monotonic() + self._ttl_s)
        threading.Thread(target=self._keep_renewing, name="quorate-renewal", daemon=True).start()
        return self

    def __exit__(self, *exception: object) -> None:
        self._ended.set()

    def interrupt(self, code: str, detail: str) -> None:
        with self._mutex:
            if self.reason is None:
                self.reason = QuorateError(code, detail, "indefinite")
                self.interrupted.set()

    def check(self) -> None:
        """Raises the reason of an interruption. It reads the clock, so it notices a pause."""
        if time.monotonic() >= self._renewed_at + self._ttl_s:
            self._expire()
        if self.reason is not None:
            raise self.reason

    def renew(self, extra: Fields, silence_s: float = SILENCE_S) -> bool:
        """Sends one request. Returns False if the server has ended the lease or claim."""
        sent_at = time.monotonic()
        result = self._transport.call(
            "repeatable",
            self._method,
            self._name,
            {**self._fields, **extra},
            retry_for_s=0,
            silence_s=min(silence_s, self._ttl_s / 3),
        )
        if not result["ok"]:
            codes = {"cancelled": "CANCELLED", "timeout": "TIMEOUT"}
            self.interrupt(codes.get(result["reason"], "LOST"), result["why"])
            return False
        with self._mutex:
            self._renewed_at = max(self._renewed_at, sent_at)
        return True

    def _until_due_s(self) -> float:
        return self._renewed_at + self._ttl_s / 3 - time.monotonic()

    def _keep_renewing(self) -> None:
        while not self._ended.wait(max(0.0, self._until_due_s())):
            if not self._renew_until(self._renewed_at + self._ttl_s):
                return

    def _renew_until(self, deadline: float) -> bool:
        delays = backoff_delays()
        while (remaining_s := deadline - time.monotonic()) > 0:
            try:
                # Connecting and reading each have this much time.
                return self.renew({}, min(SILENCE_S, remaining_s / 2))
            except QuorateError as error:
                log.debug("%s of %s has failed: %s", self._method, self._name, error)
            if self._ended.wait(max(0.0, min(next(delays), deadline - time.monotonic()))):
                return False
            deadline = max(deadline, self._renewed_at + self._ttl_s)
        self._expire()
        return False

    def _expire(self) -> None:
        self.interrupt("LOST", f"the hold on {self._name} was not renewed in time")
