"""A client for Quorate's HTTP protocol. It needs only the standard library of Python 3.9."""

import contextlib
import http.client
import json
import logging
import os
import random
import socket
import threading
import time
import traceback
import urllib.error
import urllib.request
import uuid

log = logging.getLogger("quorate")

# A server reports its own timeout after 10 s, so a longer silence means that it is gone.
SILENCE_S = 15


class QuorateError(Exception):
    """`outcome` is "definite" if the call had no effect, and "indefinite" if it may have had one."""

    def __init__(self, code, detail, outcome, retry, remedy="", **_):
        super().__init__(f"{code}: {detail}. {remedy}".strip())
        self.code, self.outcome, self.retry = code, outcome, retry


class LockHeld(Exception):
    """Another caller held the lock for the whole wait."""


class Quorate:
    """Calls `urls`, one URL or a list, and moves to the next after an error. Threads may share it."""

    def __init__(self, urls, service, token=None, retry_for_s=30):
        urls = [urls] if isinstance(urls, str) else urls
        self._urls, self._current, self._retry_for_s = urls, 0, retry_for_s
        self._client = {"service": service, "host": socket.gethostname(), "pid": os.getpid()}
        self._headers = {"Content-Type": "application/json"}
        if token is not None:
            self._headers["Authorization"] = f"Bearer {token}"

    def call(self, method, name, /, *, repeatable=False, **fields):
        """Calls a method such as "counter/add", and returns its result, a dict with "ok".

        All attempts carry one idempotency key, so the call has at most one effect. The key costs
        two more writes. Pass `repeatable=True` to leave it out if a second effect does no harm.
        """
        body = json.dumps({"name": name, "client": self._client, **fields}).encode()
        key = {} if repeatable else {"Idempotency-Key": str(uuid.uuid4())}
        wait_s = fields.get("waitMs", 0) / 1000
        deadline = time.monotonic() + wait_s + self._retry_for_s
        pause_s, may_have_happened = 0.05, False
        while True:
            server = self._current
            try:
                return self._post(f"{self._urls[server]}/v1/{method}", body, key, wait_s)
            except QuorateError as error:
                # A definite error says nothing about an earlier attempt.
                may_have_happened |= error.outcome == "indefinite"
                if error.retry == "never" or time.monotonic() > deadline:
                    error.outcome = "indefinite" if may_have_happened else "definite"
                    raise
            self._current = (server + 1) % len(self._urls)
            time.sleep(random.uniform(0, pause_s))
            pause_s = min(2 * pause_s, 1)

    def _post(self, url, body, headers, wait_s):
        request = urllib.request.Request(url, body, {**self._headers, **headers})
        try:
            try:
                with urllib.request.urlopen(request, timeout=wait_s + SILENCE_S) as response:
                    return json.load(response)
            except urllib.error.HTTPError as response:
                if response.headers.get_content_type() != "application/problem+json":
                    raise  # A proxy has responded.
                raise QuorateError(**json.load(response)) from None
        except (OSError, http.client.HTTPException, ValueError) as error:
            # Only a refused connection proves that the request did not arrive.
            is_refused = isinstance(getattr(error, "reason", None), ConnectionRefusedError)
            outcome = "definite" if is_refused else "indefinite"
            raise QuorateError("UNAVAILABLE", f"{url}: {error}", outcome, "backoff") from error

    @contextlib.contextmanager
    def lock(self, name, ttl_ms, wait_ms=0):
        """Holds a lock for a `with` block, but at most for `ttl_ms`. Yields the fencing token."""
        lease = self.call("lock/lease", name, ttlMs=ttl_ms, waitMs=wait_ms)
        if not lease["ok"]:
            raise LockHeld(lease["why"])
        try:
            yield lease["token"]
        finally:
            with contextlib.suppress(QuorateError):  # The lease then ends at its deadline.
                self.call("lock/releaseLease", name, repeatable=True, id=lease["id"])

    def work(self, queue, handler, claim_ms=10_000):
        """Calls `handler(job, lost)` for one job after another, forever. A job may run again.

        The event `lost` is set when the job was cancelled or may belong to another worker.
        """
        while True:
            try:
                # If the response is lost, the claim expires and the job becomes ready again.
                claimed = self.call(
                    "queue/claim", queue, repeatable=True, claimMs=claim_ms, waitMs=20_000
                )
                for job in claimed["jobs"]:
                    self._run(queue, job, handler, claim_ms)
            except QuorateError as error:
                if error.retry == "never":
                    raise
                log.warning("%s: %s", queue, error)

    def _run(self, queue, job, handler, claim_ms):
        ended, lost = threading.Event(), threading.Event()

        def send(method, **fields):
            claim_id = job["claimId"]
            return self.call(f"queue/{method}", queue, repeatable=True, claimId=claim_id, **fields)

        def keep_claim():
            with contextlib.suppress(QuorateError):
                while not ended.wait(claim_ms / 3000) and send("extend", claimMs=claim_ms)["ok"]:
                    pass
            lost.set()

        threading.Thread(target=keep_claim, daemon=True).start()
        try:
            result = handler(job, lost)
        except Exception as error:
            send("fail", error=repr(error), stack=traceback.format_exc())
        else:
            send("complete", result=result)
        finally:
            ended.set()
