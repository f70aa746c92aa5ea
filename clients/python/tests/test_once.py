"""Idempotency keys."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate import OnceResult, Quorate, QuorateError, Refused


def fail(attempt):
    raise KeyError(attempt.effect_key)


def test_concurrent_calls_share_one_run(q):
    once = q.once("payments", keep=600, on_unknown="hold")
    runs = []

    def charge(attempt):
        runs.append(attempt)
        return (500, "EUR")

    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(lambda _: once.run("a", charge), range(4)))
    assert len(runs) == 1
    assert [result.value for result in results] == [[500, "EUR"]] * 4
    assert sorted(result.duplicate for result in results) == [False, True, True, True]


def test_a_running_key_and_another_payload_are_refused(q):
    once = q.once("payments", keep=600, on_unknown="hold")

    def charge(attempt):
        with pytest.raises(Refused, match=r"^in-flight"):
            once.run("a", fail, payload=1, wait=0)

    once.run("a", charge, payload=1)
    with pytest.raises(Refused, match=r"^mismatch"):
        once.run("a", fail, payload=2)


def test_after_an_exception_rerun_keeps_the_effect_key(q):
    once = q.once("payments", keep=600, on_unknown="rerun")
    with pytest.raises(KeyError) as raised:
        once.run("a", fail)
    second = once.run("a", lambda attempt: [attempt.effect_key, attempt.attempt])
    assert second.value == [raised.value.args[0], 2]


def test_a_result_that_cannot_be_stored_puts_the_key_on_hold(q):
    once = q.once("payments", keep=600, on_unknown="hold")
    with pytest.raises(QuorateError, match=r"^INVALID \(indefinite\)"):
        once.run("a", lambda attempt: {1})
    with pytest.raises(Refused, match=r"^unknown"):
        once.run("a", fail, wait=0)


def test_lost_responses_cause_no_second_run(proxy, namespace):
    proxy.losses = {"once/begin": 1, "once/finish": 1}
    once = Quorate(proxy.url, namespace=namespace).once("a", keep=600, on_unknown="hold")
    assert once.run("a", lambda attempt: attempt.attempt) == OnceResult(1, duplicate=False)
