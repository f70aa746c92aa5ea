"""Starts and steers the runs of a saga."""

import uuid
from dataclasses import dataclass
from typing import Any

from ._errors import require_ok
from ._transport import Transport, wait_for_result
from ._values import Duration, omit_none


@dataclass(frozen=True)
class Started:
    id: str
    duplicate: bool
    """True if a run already had the `id` that you gave."""


class Saga:
    """A saga, whose steps run in TypeScript. Get one from `Quorate.saga`."""

    def __init__(self, transport: Transport, name: str) -> None:
        self.name = name
        self._transport = transport

    def start(
        self,
        input: object = None,
        *,
        id: str | None = None,
        tenant: str | None = None,
        priority: int | None = None,
    ) -> Started:
        """Starts a run, unless one has this `id`. Only the saga's workers check `input`."""
        run_id = str(uuid.uuid4()) if id is None else id
        request = omit_none(input=input, id=run_id, tenant=tenant, priority=priority)
        # The id prevents a second run, also if the server dies during the call.
        result = self._transport.call("repeatable", "saga/start", self.name, request)
        return Started(result["id"], duplicate=id is not None and result["duplicate"])

    def signal(self, id: str, signal: str, value: object = None) -> None:
        """Sends `value` to the step called `signal`.

        Raises `Refused` with "not-found", "conflict", "late" or "no-step".
        """
        request = {"id": id, "signal": signal, "value": value}
        require_ok(self._transport.call("write", "saga/signal", self.name, request))

    def cancel(self, id: str, *, reason: str | None = None) -> None:
        """Compensates a run. Raises `Refused` with "not-found", "done" or "pivot"."""
        request = omit_none(id=id, reason=reason)
        require_ok(self._transport.call("repeatable", "saga/cancel", self.name, request))

    def result(self, id: str, *, wait: Duration | None = None) -> dict[str, Any]:
        """Waits for a run, and returns the result of each step by its name.

        Raises `Refused` with "compensated", "needs-attention", "not-found", or "timeout" after
        `wait` (default: no limit).
        """
        result = wait_for_result(self._transport, "saga/result", self.name, id, wait)
        results: dict[str, Any] = require_ok(result)["results"]
        return results
