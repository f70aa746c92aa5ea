"""A lock as a lease that renews itself."""

import logging
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from ._errors import QuorateError, require_ok
from ._renewal import Renewal
from ._transport import Transport, Wait
from ._values import Duration, omit_none, to_ms, to_seconds

log = logging.getLogger("quorate")

RELEASE_S = 2.0


@dataclass(frozen=True)
class HeldLock:
    """A lock that this process has acquired."""

    token: int
    """The fencing token. Each later holder has a greater one. Pass it on with your writes."""
    _renewal: Renewal = field(repr=False)

    @property
    def lost(self) -> threading.Event:
        """Set when the lease has ended, or could not be renewed in time."""
        return self._renewal.interrupted

    def raise_if_lost(self) -> None:
        """Raises LOST if another process may hold the lock."""
        self._renewal.check()


@contextmanager
def hold_lock(
    transport: Transport, name: str, *, wait: Duration | None, ttl: Duration, label: str | None
) -> Iterator[HeldLock]:
    waiting = Wait(wait)
    while True:
        requested_at = time.monotonic()
        request = omit_none(ttlMs=to_ms(ttl), waitMs=waiting.next_ms, label=label)
        lease = transport.call("write", "lock/lease", name, request)
        if lease["ok"] or waiting.remaining_s == 0:
            break
    require_ok(lease)

    renewal = Renewal(
        transport,
        "lock/extendLease",
        name,
        {"id": lease["id"], "ttlMs": to_ms(ttl)},
        ttl_s=to_seconds(ttl),
        requested_at=requested_at,
    )
    try:
        with renewal:
            renewal.check()
            yield HeldLock(lease["token"], renewal)
            renewal.check()
    finally:
        _release(transport, name, lease["id"])


def _release(transport: Transport, name: str, lease_id: str) -> None:
    try:
        transport.call(
            "repeatable",
            "lock/releaseLease",
            name,
            {"id": lease_id},
            retry_for_s=RELEASE_S,
            silence_s=RELEASE_S,
        )
    except QuorateError as error:
        log.warning("lock %s may stay held until its lease expires: %s", name, error)
