"""The entry point, which hands out the primitives."""

import ssl
from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Any, Literal, Self

from ._limit import Algorithm, Limit
from ._lock import HeldLock, hold_lock
from ._once import Once
from ._queue import Queue
from ._saga import Saga
from ._transport import Transport
from ._values import Duration, omit_none, to_seconds


class Quorate:
    """A client of one server, or of several that share their data. Threads may share it.

    Args:
        url: The address of a server, such as "http://127.0.0.1:2379", or a list of them.
        service: The name that others see as the holder, waiter or worker.
        token: A bearer token.
        namespace: A namespace, or a list of nested ones.
        retry_for: How long a call is repeated after temporary errors. 0 means one attempt.
        ssl_context: For a private certificate authority, or a client certificate.
    """

    def __init__(
        self,
        url: str | Sequence[str],
        *,
        service: str = "python",
        token: str | None = None,
        namespace: str | Sequence[str] = (),
        retry_for: Duration = 30,
        ssl_context: ssl.SSLContext | None = None,
    ) -> None:
        self._transport = Transport(
            [url] if isinstance(url, str) else url,
            service=service,
            token=token,
            namespaces=[namespace] if isinstance(namespace, str) else namespace,
            retry_for_s=to_seconds(retry_for),
            ssl_context=ssl_context,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections. Stop your workers first."""
        self._transport.close()

    def queue(self, name: str) -> Queue:
        """Returns a queue of jobs."""
        return Queue(self._transport, name)

    def lock(
        self,
        name: str,
        *,
        wait: Duration | None = None,
        ttl: Duration = 10,
        label: str | None = None,
    ) -> AbstractContextManager[HeldLock]:
        """Holds a lock for a `with` block, and renews its lease. The lock is not reentrant.

        Entering raises `Refused` if the lock is still held after `wait` (default: no limit).
        Leaving raises LOST if the lock was lost meanwhile. A dead process keeps it for `ttl`.
        """
        return hold_lock(self._transport, name, wait=wait, ttl=ttl, label=label)

    def once(
        self,
        name: str,
        *,
        keep: Duration,
        on_unknown: Literal["hold", "rerun"],
        claim_for: Duration = 10,
    ) -> Once:
        """Returns a set of idempotency keys, each of which keeps its result for `keep`.

        `on_unknown` applies to a key whose function raised or whose process died. "rerun" lets
        the next call run the function again. "hold" refuses calls until the key is resolved.
        """
        return Once(self._transport, name, keep=keep, on_unknown=on_unknown, claim_for=claim_for)

    def limit(
        self,
        name: str,
        *,
        rate: str,
        burst: int | None = None,
        algorithm: Algorithm | None = None,
        time_zone: str | None = None,
    ) -> Limit:
        """Returns a rate limit, such as "100/min" for each key."""
        policy = omit_none(rate=rate, burst=burst, algorithm=algorithm, timeZone=time_zone)
        return Limit(self._transport, name, policy)

    def saga(self, name: str) -> Saga:
        """Returns a saga. A worker in TypeScript runs its steps."""
        return Saga(self._transport, name)

    def call(
        self, method: str, name: str, /, *, repeatable: bool = False, **fields: object
    ) -> dict[str, Any]:
        """Calls any method of the protocol, such as "counter/add", with the protocol's fields.

        Returns the result, also if `ok` is false. An idempotency key limits the call to one
        effect. Pass `repeatable=True` to save its two writes if a second effect does no harm.
        """
        return self._transport.call("repeatable" if repeatable else "write", method, name, fields)
