"""Adding, inspecting and cancelling jobs."""

from datetime import UTC, datetime, timedelta

import pytest
from support import PATIENCE_S

from quorate import QuorateError, Refused, Retry


def test_a_job_keeps_its_payload_and_options(jobs):
    payload = {"text": "grüße \U0001f600", "list": [1, None, False]}
    added = jobs.add(
        payload,
        delay=timedelta(hours=1),
        start_within=60,
        priority=3,
        key="ann",
        tenant="acme",
        weight=2,
        retry=Retry(attempts=2, min_delay=1, max_delay=2),
        attempt_timeout=30,
    )
    job = jobs.get(added.id)
    assert (job.state, job.payload, job.attempts) == ("delayed", payload, 0)
    delay = datetime.fromisoformat(job.details["runAt"]) - job.added_at
    assert round(delay / timedelta(hours=1), 1) == 1
    assert [job.details[name] for name in ("priority", "key", "tenant")] == [3, "ann", "acme"]


def test_an_id_adds_one_job_unless_it_is_replaced(jobs):
    assert not jobs.add(1, id="a").duplicate
    assert jobs.add(2, id="a").duplicate
    jobs.add(3, id="a", replace=True, delay=60, max_delay=600)
    assert jobs.get("a").payload == 3


def test_a_start_time_needs_a_time_zone(jobs):
    at = datetime.now(UTC) + timedelta(days=1)
    assert jobs.get(jobs.add(at=at).id).state == "delayed"
    with pytest.raises(QuorateError, match="no time zone"):
        jobs.add(at=at.replace(tzinfo=None))


def test_a_payload_that_is_not_json_is_a_definite_error(jobs):
    with pytest.raises(QuorateError, match=r"INVALID \(definite\)"):
        jobs.add({1, 2})


def test_a_result_is_refused_for_a_waiting_and_for_a_cancelled_job(jobs):
    added = jobs.add()
    with pytest.raises(Refused, match=r"^timeout"):
        jobs.result(added.id, wait=0.05)
    jobs.cancel(added.id)
    with pytest.raises(Refused, match=r"^cancelled"):
        jobs.result(added.id, wait=PATIENCE_S)


def test_an_unknown_job_is_not_found(jobs):
    assert jobs.get("nothing") is None
    with pytest.raises(Refused, match=r"^not-found"):
        jobs.cancel("nothing")
