"""Workers in Python and TypeScript share a queue on PostgreSQL.

Each worker runs two jobs at once, and the queue allows three. So at the cap, both have a job.
"""

import signal
import sys
from collections import Counter

import pytest
from support import PATIENCE_S, TESTS, Server, until

from quorate import Quorate

CAP = 3
JOBS = 15


@pytest.fixture(scope="module")
def gateway(postgres_url):
    with Server("--backend", postgres_url) as server:
        yield server


def read_events(path):
    lines = path.read_text().split("\n")[:-1]
    return [(int(pid), event) for pid, event in map(str.split, lines)]


def peak_of(events):
    """Returns the most handlers that ran at once. Those of a halted process no longer count."""
    running, halted, peak = Counter(), set(), 0
    for pid, event in events:
        if event == "halted":
            halted.add(pid)
        running[pid] += {"start": 1, "end": -1}.get(event, 0)
        peak = max(peak, sum(count for each, count in running.items() if each not in halted))
    return peak


@pytest.mark.parametrize("name", ["SIGKILL", "SIGSTOP", "SIGTERM"])
def test_no_job_is_lost_and_the_cap_holds(name, gateway, postgres_url, namespace, spawn, tmp_path):
    events = tmp_path / "events"
    events.touch()

    def count(wanted):
        return sum(event == wanted for _, event in read_events(events))

    def start_workers():
        return [
            spawn(sys.executable, TESTS / "programs/worker.py", gateway.url, namespace, tmp_path),
            spawn("node", TESTS / "programs/worker.mjs", postgres_url, namespace, tmp_path),
        ]

    queue = Quorate(gateway.url, namespace=namespace).queue("shared")
    queue.set_policy(concurrency=CAP, keep_result=600)
    ids = [queue.add(number).id for number in range(JOBS)]

    victims = start_workers()
    until(lambda: count("start") >= CAP and count("ready") == 2)
    start_workers()
    until(lambda: count("ready") == 4)
    busy = {pid for pid, event in read_events(events) if event == "start"}
    assert busy == {victim.pid for victim in victims}

    for victim in victims:
        if name != "SIGTERM":
            with events.open("a") as file:
                file.write(f"{victim.pid} halted\n")
        victim.send_signal(signal.Signals[name])
    (tmp_path / "proceed").touch()

    assert {queue.result(id, wait=PATIENCE_S) for id in ids} <= {"python", "typescript"}
    assert peak_of(read_events(events)) == CAP
    if name == "SIGTERM":
        assert [victim.wait(PATIENCE_S) for victim in victims] == [0, 0]
        assert count("start") == count("end") == JOBS
    else:
        assert count("start") >= JOBS + CAP
