"""Locks."""

import http.client
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from support import PATIENCE_S, until

from quorate import Quorate, QuorateError, Refused


def explain(server, namespace, name):
    with closing(http.client.HTTPConnection("127.0.0.1", server.port)) as connection:
        connection.request("GET", f"/v1/lock?name={name}&namespace={namespace}")
        return json.load(connection.getresponse())["object"]


def token_of(q, name, **options):
    with q.lock(name, **options) as held:
        return held.token


def test_a_waiter_gets_the_lock_after_the_holder_with_a_greater_token(q, server, namespace):
    with ThreadPoolExecutor() as pool, q.lock("a") as held:
        with pytest.raises(Refused, match=r"^held"):
            token_of(q, "a", wait=0)
        waiter = pool.submit(token_of, q, "a")
        until(lambda: explain(server, namespace, "a")["waiters"])
    assert waiter.result() > held.token


def test_an_exception_releases_the_lock(q):
    with pytest.raises(KeyError), q.lock("a", ttl=600):
        raise KeyError
    assert token_of(q, "a", wait=0) > 0


def test_a_lock_outlasts_its_ttl(q, proxy, namespace):
    with Quorate(proxy.url, namespace=namespace).lock("a", ttl=3) as held:
        until(lambda: proxy.methods.count("lock/extendLease") >= 4)
        assert not held.lost.is_set()
        with pytest.raises(Refused):
            token_of(q, "a", wait=0)


def test_a_holder_learns_that_its_lease_has_ended(q, server, namespace):
    def lose():
        with q.lock("a", ttl=3) as held:
            lease_id = explain(server, namespace, "a")["holders"][0]["leaseId"]
            q.call("lock/releaseLease", "a", id=lease_id)
            assert held.lost.wait(PATIENCE_S)

    with pytest.raises(QuorateError, match=r"^LOST \(indefinite\)"):
        lose()


def test_a_holder_gives_up_when_no_renewal_is_confirmed(proxy, namespace):
    proxy.losses = {"lock/extendLease": 1_000_000}
    q = Quorate(proxy.url, namespace=namespace)
    with pytest.raises(QuorateError, match="not renewed in time"), q.lock("a", ttl=1) as held:
        assert held.lost.wait(PATIENCE_S)
