"""Sends the requests of the protocol, and repeats them.

Invariants:
- All attempts of a write carry one idempotency key, unless the caller says that it needs none.
- The error of a write is indefinite if any of its attempts may have had an effect.
"""

import json
import math
import os
import random
import socket
import ssl
import time
import uuid
from collections.abc import Iterator, Sequence
from typing import Literal
from urllib.parse import urlencode

import urllib3
from urllib3.exceptions import ConnectTimeoutError, HTTPError

from ._errors import QuorateError, is_temporary
from ._values import Duration, Fields, encode_json, to_ms, to_seconds

CallKind = Literal["read", "repeatable", "write"]
"""A "repeatable" call writes, but a second effect does no harm, so it needs no idempotency key."""

WAIT_MAX_S = 60.0
"""The protocol's longest wait in one request."""
SILENCE_S = 15.0
"""A server reports its own timeout after 10 s, so a longer silence means that it is gone."""
CONNECT_S = 5.0
IDLE_CONNECTIONS_MAX = 64


class Transport:
    """Calls one of several servers, and moves to the next after an error. Threads may share it."""

    def __init__(
        self,
        urls: Sequence[str],
        *,
        service: str,
        token: str | None,
        namespaces: Sequence[str],
        retry_for_s: float,
        ssl_context: ssl.SSLContext | None,
    ) -> None:
        if not urls or not all(url.startswith(("http://", "https://")) for url in urls):
            raise QuorateError("INVALID", "each URL must begin with http:// or https://")
        self._urls = [url.rstrip("/") for url in urls]
        self._current = 0
        self._query = "?" + urlencode({"namespace": namespaces}, doseq=True) if namespaces else ""
        self._client = {"service": service, "host": socket.gethostname()}
        self._headers = {"Content-Type": "application/json"}
        if token is not None:
            self._headers["Authorization"] = f"Bearer {token.strip()}"
        self._retry_for_s = retry_for_s
        self._ssl_context = ssl_context
        self._pools: dict[int, urllib3.PoolManager] = {}

    def call(
        self,
        kind: CallKind,
        method: str,
        name: str,
        fields: Fields,
        *,
        retry_for_s: float | None = None,
        silence_s: float = SILENCE_S,
    ) -> Fields:
        """Returns the result of `method`, which may be a refusal.

        No attempt starts later than `retry_for_s` after the request's own wait has ended.
        """
        client = {**self._client, "pid": os.getpid()}
        body = encode_json({"name": name, "client": client, **fields})
        headers = dict(self._headers)
        if kind == "write":
            headers["Idempotency-Key"] = str(uuid.uuid4())
        wait_s = fields.get("waitMs", 0) / 1000
        retry_for_s = self._retry_for_s if retry_for_s is None else retry_for_s
        deadline = time.monotonic() + (wait_s + retry_for_s if retry_for_s > 0 else 0)
        timeout = urllib3.Timeout(connect=min(CONNECT_S, silence_s), read=wait_s + silence_s)
        delays = backoff_delays()
        may_have_happened = False
        while True:
            server = self._current
            url = f"{self._urls[server]}/v1/{method}{self._query}"
            try:
                return self._post(url, body, headers, timeout)
            except QuorateError as error:
                may_have_happened |= kind != "read" and error.outcome == "indefinite"
                error.outcome = "indefinite" if may_have_happened else "definite"
                if not is_temporary(error):
                    raise
                self._current = (server + 1) % len(self._urls)
                delay_s = next(delays)
                if time.monotonic() + delay_s >= deadline:
                    raise
            time.sleep(delay_s)

    def close(self) -> None:
        self._pool().clear()

    def _pool(self) -> urllib3.PoolManager:
        """Returns the pool of this process. A forked child must not use its parent's sockets."""
        pid = os.getpid()
        if pid not in self._pools:
            pool = urllib3.PoolManager(maxsize=IDLE_CONNECTIONS_MAX, ssl_context=self._ssl_context)
            self._pools.setdefault(pid, pool)
        return self._pools[pid]

    def _post(
        self, url: str, body: bytes, headers: dict[str, str], timeout: urllib3.Timeout
    ) -> Fields:
        try:
            response = self._pool().request(
                "POST", url, body, headers=headers, timeout=timeout, retries=False, redirect=False
            )
        except HTTPError as error:
            raise _network_error(error) from error
        return _parse_response(response)


def backoff_delays() -> Iterator[float]:
    """Yields random delays in seconds, which grow to at most one second."""
    limit_s = 0.05
    while True:
        yield random.uniform(limit_s / 2, limit_s)
        limit_s = min(2 * limit_s, 1.0)


class Wait:
    """Splits a wait of any length into requests. `None` means no limit."""

    def __init__(self, wait: Duration | None) -> None:
        self._ends_at = math.inf if wait is None else time.monotonic() + to_seconds(wait)

    @property
    def remaining_s(self) -> float:
        return max(0.0, self._ends_at - time.monotonic())

    @property
    def next_ms(self) -> int | None:
        """The `waitMs` of the next request."""
        return to_ms(min(self.remaining_s, WAIT_MAX_S))


def wait_for_result(
    transport: Transport, method: str, name: str, id: str, wait: Duration | None
) -> Fields:
    """Repeats the `result` method of a queue or a saga until it has a result or `wait` ends."""
    waiting = Wait(wait)
    while True:
        result = transport.call("read", method, name, {"id": id, "waitMs": waiting.next_ms})
        if result.get("reason") != "timeout" or waiting.remaining_s == 0:
            return result


def _network_error(error: HTTPError) -> QuorateError:
    if any(isinstance(cause, ssl.SSLCertVerificationError) for cause in error.args):
        return QuorateError("CONFIG", str(error), remedy="Give an ssl_context that trusts it.")
    # Only a failure to connect proves that the request was not sent. That includes a refusal.
    if isinstance(error, ConnectTimeoutError):
        return QuorateError("UNAVAILABLE", str(error), "definite", "backoff")
    return QuorateError("UNAVAILABLE", str(error), "indefinite", "backoff")


def _parse_response(response: urllib3.BaseHTTPResponse) -> Fields:
    try:
        body = json.loads(response.data)
    except ValueError:
        body = None
    if isinstance(body, dict):
        if response.status == 200 and "ok" in body:
            return body
        if body.keys() >= {"code", "detail", "outcome", "retry"}:
            remedy = body.get("remedy", "")
            raise QuorateError(body["code"], body["detail"], body["outcome"], body["retry"], remedy)
    detail = f"a proxy or another program has answered with status {response.status}"
    if response.status == 413:
        raise QuorateError("TOO_LARGE", detail, "indefinite")
    raise QuorateError("UNAVAILABLE", detail, "indefinite", "backoff")
