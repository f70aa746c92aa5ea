"""A saga in TypeScript, which Python starts and works for."""

import pytest
from support import PATIENCE_S, TESTS

from quorate import JobError, Refused, Started


@pytest.fixture
def reports(q, server, namespace, spawn):
    spawn("node", TESTS / "programs/saga.mjs", f"quorate://127.0.0.1:{server.port}", namespace)
    return q.saga("reports")


def test_a_python_worker_runs_the_job_step(q, reports):
    with q.queue("pdfs").work(lambda job: job.payload.upper(), poll=0.1):
        run = reports.start("may")
        reports.signal(run.id, "approval", "ann")
        results = reports.result(run.id, wait=PATIENCE_S)
    assert results == {"draft": "draft of may", "render": "DRAFT OF MAY", "approval": "ann"}


def test_a_job_error_compensates_the_run(q, reports):
    def render(job):
        raise JobError("no such font")

    refusal = pytest.raises(Refused, match=r"^compensated")
    with q.queue("pdfs").work(render, poll=0.1), refusal as raised:
        reports.result(reports.start("may").id, wait=PATIENCE_S)
    assert raised.value.details["step"] == "render"
    assert "no such font" in raised.value.details["error"]


def test_a_run_starts_once_and_can_be_cancelled(reports):
    assert reports.start("may", id="a") == Started("a", duplicate=False)
    assert reports.start("may", id="a") == Started("a", duplicate=True)
    with pytest.raises(Refused, match=r"^timeout"):
        reports.result("a", wait=0)
    reports.cancel("a", reason="not needed")
    with pytest.raises(Refused, match=r"^compensated"):
        reports.result("a", wait=PATIENCE_S)


def test_a_signal_to_an_unknown_run_is_refused(q):
    with pytest.raises(Refused, match=r"^not-found"):
        q.saga("reports").signal("nothing", "approval")
