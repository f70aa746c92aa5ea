"""What a worker does with each outcome, and how it is cancelled and stopped."""

import signal
import sys
import threading
from datetime import UTC, datetime

import pytest
from support import PATIENCE_S, until

from quorate import JobError, Quorate, QuorateError, Refused, Retry, Snooze


def work(queue, handler, **options):
    return queue.work(handler, poll=0.1, **options)


def result(queue, id):
    return queue.result(id, wait=PATIENCE_S)


def failure(queue, id):
    with pytest.raises(Refused, match=r"^failed"):
        result(queue, id)
    return queue.get(id)


class WaitsForCancellation:
    """A handler that runs until it is cancelled, and records why."""

    def __init__(self):
        self.started = threading.Event()
        self.codes = []

    def __call__(self, job):
        self.started.set()
        job.cancelled.wait(PATIENCE_S)
        try:
            job.raise_if_cancelled()
        except QuorateError as error:
            self.codes.append(error.code)
            raise


def test_a_worker_runs_as_many_handlers_at_once_as_its_concurrency(jobs):
    started, proceed = [], threading.Event()

    def handler(job):
        started.append(job.id)
        proceed.wait(PATIENCE_S)
        return job.payload * 2

    ids = [jobs.add(number).id for number in range(5)]
    with work(jobs, handler, concurrency=3):
        until(lambda: len(started) >= 3)
        states = [jobs.get(id).state for id in ids]
        proceed.set()
        assert [result(jobs, id) for id in ids] == [0, 2, 4, 6, 8]
    assert states == ["running"] * 3 + ["ready"] * 2


@pytest.mark.parametrize("error", [ValueError("x"), SystemExit(1), JobError("x", retry_after=0)])
def test_an_exception_fails_the_attempt(jobs, error):
    def handler(job):
        if job.attempt == 1:
            raise error
        return job.attempt

    added = jobs.add(retry=Retry(attempts=2, min_delay=0.001))
    with work(jobs, handler):
        assert result(jobs, added.id) == 2


def test_a_job_error_is_final(jobs):
    def handler(job):
        raise JobError("no such user")

    with work(jobs, handler):
        job = failure(jobs, jobs.add(retry=Retry(attempts=5)).id)
    assert job.attempts == 1
    assert "no such user" in job.error
    assert "in handler" in job.details["history"][0]["stack"]


UNSTORABLE = {
    "nan": float("nan"),
    "set": {1},
    "large integer": 2**60,
    "many values": [0] * 100_000,
    "too large for a job": "x" * 4_500_000,
    "too large for a request": "x" * 6_000_000,
}


@pytest.mark.parametrize("name", UNSTORABLE)
def test_a_result_that_cannot_be_stored_fails_the_job_and_not_the_worker(jobs, name):
    with work(jobs, lambda job: UNSTORABLE.get(job.payload, "fine")):
        assert failure(jobs, jobs.add(name, retry=Retry(attempts=5)).id).attempts == 1
        assert result(jobs, jobs.add("next").id) == "fine"


def test_a_snooze_uses_no_attempt_and_pauses_its_tenant(q, jobs):
    def handler(job):
        if job.payload == "snooze" and job.snoozes == 0:
            raise Snooze(3600, pause="tenant", reason="429")
        return job.attempt

    snoozed = jobs.add("snooze", tenant="acme")
    with work(jobs, handler):
        until(lambda: jobs.get(snoozed.id).details.get("snoozed"))
        held_back = jobs.add(tenant="acme")
        assert result(jobs, jobs.add(tenant="other").id) == 1
        assert jobs.get(held_back.id).attempts == 0
        q.call("queue/resume", "jobs", tenant="acme")
        q.call("queue/retry", "jobs", id=snoozed.id)
        assert result(jobs, snoozed.id) == 1


def test_an_invalid_snooze_fails_the_job(jobs):
    def handler(job):
        raise Snooze(at=datetime.now(UTC).replace(tzinfo=None))

    with work(jobs, handler):
        assert "no time zone" in failure(jobs, jobs.add().id).error


def test_progress_is_visible_while_the_job_runs(jobs):
    proceed = threading.Event()

    def handler(job):
        job.progress({"percent": 50})
        proceed.wait(PATIENCE_S)

    added = jobs.add()
    with work(jobs, handler):
        progress = until(lambda: jobs.get(added.id).progress)
        proceed.set()
    assert progress == {"percent": 50}


def test_a_handler_keeps_its_job_for_longer_than_one_claim(proxy, namespace, jobs):
    def handler(job):
        until(lambda: proxy.methods.count("queue/extend") >= 4)
        return job.cancelled.is_set()

    added = jobs.add()
    with work(Quorate(proxy.url, namespace=namespace).queue("jobs"), handler, claim_for=3):
        assert result(jobs, added.id) is False
    assert jobs.get(added.id).details["lostClaims"] == 0


def test_a_handler_sees_a_cancellation(jobs):
    handler = WaitsForCancellation()
    added = jobs.add()
    with work(jobs, handler, claim_for=3):
        assert handler.started.wait(PATIENCE_S)
        jobs.cancel(added.id)
        with pytest.raises(Refused, match=r"^cancelled"):
            result(jobs, added.id)
    assert handler.codes == ["CANCELLED"]


def test_a_handler_sees_its_time_limit(jobs):
    handler = WaitsForCancellation()
    with work(jobs, handler, claim_for=600):
        failure(jobs, jobs.add(attempt_timeout=1, retry=Retry(attempts=1)).id)
    assert handler.codes == ["TIMEOUT"]


def test_a_stop_cancels_a_handler_after_the_drain_and_gives_its_job_back(jobs):
    handler = WaitsForCancellation()
    first, second = jobs.add(), jobs.add()
    with work(jobs, handler, drain=0):
        assert handler.started.wait(PATIENCE_S)
    assert handler.codes == ["SHUTDOWN"]
    assert jobs.get(second.id).attempts == 0
    with work(jobs, lambda job: job.attempt):
        assert result(jobs, first.id) == 1


SIGTERM_PROGRAM = """
import signal, sys, threading
from quorate import Quorate

signalled = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: signalled.set())
queue = Quorate(sys.argv[1], namespace=sys.argv[2]).queue("jobs")

def handler(job):
    job.progress("started")
    return signalled.wait()

queue.work(handler, poll=0.1, stop_on_sigterm=True).wait()
"""


def test_sigterm_lets_the_running_job_finish_and_reaches_the_earlier_handler(
    server, namespace, jobs, spawn
):
    added = jobs.add()
    process = spawn(sys.executable, "-c", SIGTERM_PROGRAM, server.url, namespace)
    until(lambda: jobs.get(added.id).progress)
    process.send_signal(signal.SIGTERM)
    assert process.wait(PATIENCE_S) == 0
    assert jobs.result(added.id, wait=0) is True


def test_a_worker_repeats_an_outcome_whose_response_was_lost(proxy, namespace, jobs):
    proxy.losses = {"queue/complete": 2}
    runs = []
    added = jobs.add()
    with work(Quorate(proxy.url, namespace=namespace).queue("jobs"), runs.append):
        result(jobs, added.id)
    assert proxy.methods.count("queue/complete") == 3
    assert len(runs) == 1


@pytest.mark.parametrize("ending", ["kill", "terminate"])
def test_a_worker_outlasts_a_restart_of_the_server(own_server, ending):
    queue = Quorate(own_server.url).queue("jobs")
    queue.set_policy(keep_result=600)
    runs, is_down = [], threading.Event()

    def handler(job):
        runs.append(job.payload)
        is_down.wait(PATIENCE_S)
        job.progress("during the outage")
        return job.payload

    before = queue.add("before")
    with work(queue, handler, concurrency=2, claim_for=600):
        until(lambda: runs)
        getattr(own_server, ending)()
        is_down.set()
        own_server.start()
        assert result(queue, before.id) == "before"
        assert result(queue, queue.add("after").id) == "after"
    assert runs == ["before", "after"]
