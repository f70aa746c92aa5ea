"""Rate limits that all processes share."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Literal

from ._errors import QuorateError
from ._transport import WAIT_MAX_S, Transport, Wait
from ._values import Duration, Fields

Algorithm = Literal["token-bucket", "sliding-log", "sliding-counter", "fixed-window"]
Key = str | list[str | int] | tuple[str | int, ...]


@dataclass(frozen=True)
class Admission:
    """The decision of a limit. It is true if the call is admitted."""

    ok: bool
    remaining: int
    retry_after: float
    """Seconds until a retry is admitted, unless others come first. 0 if `ok`."""
    headers: dict[str, str]
    """RateLimit headers for your own response."""

    def __bool__(self) -> bool:
        return self.ok


@dataclass(frozen=True)
class Reservation(Admission):
    """An admission by an estimated cost."""

    _book: Callable[[int], object] = field(repr=False, compare=False)

    def settle(self, cost: int) -> None:
        """Books the true cost. 0 cancels the reservation. Each call counts, so make only one."""
        if not self.ok:
            raise QuorateError("INVALID", "a refused reservation cannot be settled")
        self._book(cost)


class Limit:
    """A rate limit. Get one from `Quorate.limit`. During an outage, each method raises."""

    def __init__(self, transport: Transport, name: str, policy: Fields) -> None:
        self.name = name
        self._transport = transport
        self._policy = policy

    def allow(self, key: Key, *, cost: int = 1) -> Admission:
        """Admits a call now, if the rate allows it. After a lost response, it may count twice."""
        request = {**self._policy, "key": key, "cost": cost}
        result = self._transport.call("repeatable", "limit/allow", self.name, request)
        return Admission(**_decision_of(result))

    def wait(self, key: Key, *, cost: int = 1, wait: Duration | None = None) -> Admission:
        """Waits until the rate allows a call. Refuses at once if that takes longer than `wait`."""
        waiting = Wait(wait)
        while True:
            request = {**self._policy, "key": key, "cost": cost, "waitMs": waiting.next_ms}
            result = self._transport.call("repeatable", "limit/wait", self.name, request)
            admission = Admission(**_decision_of(result))
            remaining_s = waiting.remaining_s
            if admission or remaining_s <= WAIT_MAX_S or admission.retry_after > remaining_s:
                return admission
            # The turn is further away than one request can wait.
            time.sleep(min(admission.retry_after, WAIT_MAX_S) / 2)

    def reserve(self, key: Key, *, cost: int = 1) -> Reservation:
        """Admits a call now by an estimate of its cost, which `Reservation.settle` corrects."""
        request = {**self._policy, "key": key, "cost": cost}
        result = self._transport.call("write", "limit/reserve", self.name, request)

        def book(true_cost: int) -> None:
            settlement = {**request, "id": result["id"], "cost": true_cost}
            self._transport.call("write", "limit/settle", self.name, settlement)

        return Reservation(**_decision_of(result), _book=book)


def _decision_of(result: Fields) -> dict[str, Any]:
    return {
        "ok": result["ok"],
        "remaining": result["remaining"],
        "retry_after": result.get("retryAfterMs", 0) / 1000,
        "headers": result["headers"],
    }
