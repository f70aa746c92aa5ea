"""Errors, repetitions, tokens, and the programs of the README."""

import json
import pickle
import re
import subprocess
import sys

import pytest
from support import PATIENCE_S, TESTS, Server, free_port

from quorate import Quorate, QuorateError


def error_of(call):
    with pytest.raises(QuorateError) as raised:
        call()
    return raised.value.code, raised.value.outcome


def test_the_programs_of_the_readme_print_their_comments(server):
    page = (TESTS.parent / "README.md").read_text()
    source = "\n".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL))
    program = [sys.executable, "-c", source.replace("http://127.0.0.1:2379", server.url)]
    output = subprocess.check_output(program, text=True, timeout=PATIENCE_S)
    assert output.splitlines() == re.findall(r"print\(.*  # (.*)", source)


def test_an_error_of_the_server_keeps_its_code_and_outcome(q):
    assert error_of(lambda: q.call("counter/add", "n", by="one")) == ("INVALID", "definite")


def test_an_error_can_be_passed_to_another_process():
    error = QuorateError("TIMEOUT", "no reply", "indefinite", "backoff")
    assert vars(pickle.loads(pickle.dumps(error))) == vars(error)


def test_a_refused_connection_is_definite():
    q = Quorate(f"http://127.0.0.1:{free_port()}", retry_for=0)
    assert error_of(lambda: q.queue("jobs").add()) == ("UNAVAILABLE", "definite")


def test_a_lost_response_is_indefinite_only_for_a_write(proxy, namespace, jobs):
    proxy.losses = {"queue/add": 1, "queue/get": 1}
    queue = Quorate(proxy.url, namespace=namespace, retry_for=0).queue("jobs")
    assert error_of(lambda: queue.add(id="a")) == ("UNAVAILABLE", "indefinite")
    assert error_of(lambda: queue.get("a")) == ("UNAVAILABLE", "definite")
    assert jobs.get("a").state == "ready"


def test_a_definite_error_does_not_hide_an_earlier_attempt(proxy, namespace):
    proxy.losses = {"counter/add": 1}
    q = Quorate(proxy.url, namespace=namespace)
    assert error_of(lambda: q.call("counter/add", "n", by="one")) == ("INVALID", "indefinite")


def test_the_next_server_repeats_the_result_of_a_lost_response(proxy, server, namespace):
    proxy.losses = {"counter/add": 1}
    q = Quorate([proxy.url, server.url], namespace=namespace)
    assert q.call("counter/add", "n", by=1)["value"] == 1
    assert proxy.methods == ["counter/add"]


def test_a_server_with_tokens_serves_only_their_bearers(tmp_path):
    token = "0123456789abcdef0123456789abcdef"
    tokens = tmp_path / "tokens.json"
    tokens.write_text(json.dumps([{"token": token, "access": "write", "namespace": "acme"}]))
    with Server("--data-dir", tmp_path / "data", "--token-file", tokens) as server:
        assert not Quorate(server.url, token=token).queue("jobs").add().duplicate
        stranger = Quorate(server.url).queue("jobs")
        assert error_of(stranger.add) == ("UNAUTHENTICATED", "definite")
        assert error_of(stranger.work(print).wait) == ("UNAUTHENTICATED", "definite")
