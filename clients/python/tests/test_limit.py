"""Rate limits."""

import pytest

from quorate import Quorate, QuorateError


def test_a_key_is_admitted_until_its_rate_is_used(q):
    limit = q.limit("api", rate="2/d")
    assert [bool(limit.allow("ann")) for _ in range(3)] == [True, True, False]
    refused = limit.allow("ann")
    assert 0 < refused.retry_after <= 43_200
    assert refused.headers
    assert limit.allow(("acme", 7))


def test_wait_admits_a_call_when_its_turn_comes(q):
    limit = q.limit("api", rate="5/s", burst=1)
    assert all(limit.wait("ann") for _ in range(3))


@pytest.mark.parametrize("wait", [30, 3600])
def test_wait_refuses_at_once_if_the_turn_is_too_late(q, wait):
    limit = q.limit("api", rate="1/d")
    assert limit.allow("ann")
    assert not limit.wait("ann", wait=wait)


def test_a_settlement_counts_once_even_if_its_response_is_lost(proxy, namespace):
    proxy.losses = {"limit/settle": 1}
    limit = Quorate(proxy.url, namespace=namespace).limit("tokens", rate="100/d")
    limit.reserve("ann", cost=10).settle(30)
    assert limit.allow("ann").remaining == 69


def test_a_refused_reservation_cannot_be_settled(q):
    limit = q.limit("tokens", rate="1/d")
    assert limit.reserve("ann")
    with pytest.raises(QuorateError, match=r"^INVALID"):
        limit.reserve("ann").settle(1)
