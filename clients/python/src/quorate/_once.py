"""Runs a function once for each idempotency key."""

import json
import logging
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal

from ._errors import QuorateError, is_bad_value, require_ok
from ._renewal import Renewal
from ._transport import Transport, Wait
from ._values import Duration, encode_json, format_error, omit_none, to_ms, to_seconds

log = logging.getLogger("quorate")


@dataclass(frozen=True)
class OnceAttempt:
    """What the function of `Once.run` gets."""

    effect_key: str
    """The same for all attempts. Pass it to other services as their idempotency key."""
    attempt: int
    lost: threading.Event
    """Set when the claim on the key has ended, or could not be renewed in time."""


@dataclass(frozen=True)
class OnceResult:
    value: Any
    """What the function returned, in its JSON form. So a tuple is a list, the first time too."""
    duplicate: bool
    """True if an earlier call has run the function."""


class Once:
    """A set of idempotency keys. Get one from `Quorate.once`."""

    def __init__(
        self,
        transport: Transport,
        name: str,
        *,
        keep: Duration,
        on_unknown: Literal["hold", "rerun"],
        claim_for: Duration,
    ) -> None:
        self.name = name
        self._transport = transport
        self._claim_for = claim_for
        self._policy = {"keepMs": to_ms(keep), "onUnknown": on_unknown, "claimMs": to_ms(claim_for)}

    def run(
        self,
        key: str,
        function: Callable[[OnceAttempt], object],
        *,
        payload: object = None,
        wait: Duration | None = None,
    ) -> OnceResult:
        """Calls `function` and stores its result, or returns the result that `key` has.

        Raises `Refused` with "in-flight" if another call still runs after `wait` (default: no
        limit), "mismatch" if the key has another `payload`, or "unknown" if the key is on hold.
        If `function` raises, or its result cannot be stored, `on_unknown` applies to the key.
        """
        waiting = Wait(wait)
        while True:
            requested_at = time.monotonic()
            request = omit_none(key=key, payload=payload, waitMs=waiting.next_ms, **self._policy)
            begun = self._transport.call("write", "once/begin", self.name, request)
            if begun.get("reason") != "in-flight" or waiting.remaining_s == 0:
                break
        if require_ok(begun)["duplicate"]:
            return OnceResult(begun.get("value"), duplicate=True)

        claim_id = begun["claimId"]
        with Renewal(
            self._transport,
            "once/extend",
            self.name,
            {"claimId": claim_id, "claimMs": to_ms(self._claim_for)},
            ttl_s=to_seconds(self._claim_for),
            requested_at=requested_at,
        ) as renewal:
            if renewal.reason is not None:
                self._give_up("once/forget", claimId=claim_id)
                raise renewal.reason
            attempt = OnceAttempt(begun["effectKey"], begun["attempt"], renewal.interrupted)
            try:
                value = function(attempt)
            except BaseException as error:
                self._give_up("once/fail", claimId=claim_id, error=format_error(error))
                raise
            self._finish(claim_id, value)
        return OnceResult(json.loads(encode_json(value)), duplicate=False)

    def _finish(self, claim_id: str, value: object) -> None:
        """The function has run, so each error is indefinite."""
        request = omit_none(claimId=claim_id, result=value)
        try:
            result = self._transport.call("repeatable", "once/finish", self.name, request)
        except QuorateError as error:
            if is_bad_value(error):
                self._give_up("once/fail", claimId=claim_id, error=format_error(error))
            error.outcome = "indefinite"
            raise
        if not result["ok"]:
            raise QuorateError("LOST", result["why"], "indefinite")

    def _give_up(self, method: str, **fields: object) -> None:
        try:
            self._transport.call("repeatable", method, self.name, fields)
        except QuorateError as error:
            log.warning("a key of %s may stay claimed until it expires: %s", self.name, error)
