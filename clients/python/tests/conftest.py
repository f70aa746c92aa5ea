"""The fixtures. All tests share one server, and each has a namespace of its own."""

import os
import shutil
import signal
import subprocess
import tempfile
import uuid
from pathlib import Path

import pytest
from support import LosingProxy, Server, free_port, until

from quorate import Quorate


@pytest.fixture(scope="session")
def server(tmp_path_factory):
    with Server("--data-dir", tmp_path_factory.mktemp("data")) as server:
        yield server


@pytest.fixture
def own_server(tmp_path):
    """A server that the test may kill."""
    with Server("--data-dir", tmp_path / "data") as server:
        yield server


@pytest.fixture
def namespace():
    return uuid.uuid4().hex


@pytest.fixture
def q(server, namespace):
    with Quorate(server.url, namespace=namespace) as q:
        yield q


@pytest.fixture
def jobs(q):
    queue = q.queue("jobs")
    queue.set_policy(keep_result=600)
    return queue


@pytest.fixture
def proxy(server):
    with LosingProxy(server) as proxy:
        yield proxy


@pytest.fixture
def spawn():
    """Starts programs, and kills them when the test ends."""
    processes = []

    def start(*command):
        processes.append(subprocess.Popen([str(word) for word in command]))
        return processes[-1]

    yield start
    for process in processes:
        process.kill()
        process.wait()


@pytest.fixture(scope="session")
def postgres_url():
    installed = list(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    if not installed:
        pytest.skip("needs apt-get install postgresql")
    programs = max(installed, key=lambda path: float(path.parts[-3])).parent
    # PostgreSQL refuses to run as root.
    user = "postgres" if os.getuid() == 0 else None
    with tempfile.TemporaryDirectory() as data:
        if user is not None:
            shutil.chown(data, user)
        initdb = [programs / "initdb", "-D", data, "-U", "test", "-A", "trust", "-N", "-E", "UTF8"]
        subprocess.run([*initdb, "--locale=C"], user=user, cwd=data, check=True)
        port = str(free_port())
        settings = ["-D", data, "-k", data, "-h", "127.0.0.1", "-p", port, "--fsync=off"]
        process = subprocess.Popen([programs / "postgres", *settings], user=user, cwd=data)
        try:
            is_ready = [programs / "pg_isready", "-q", "-h", "127.0.0.1", "-p", port, "-U", "test"]
            until(lambda: subprocess.run(is_ready).returncode == 0)
            yield f"postgres://test@127.0.0.1:{port}/postgres"
        finally:
            process.send_signal(signal.SIGQUIT)
            process.wait()
