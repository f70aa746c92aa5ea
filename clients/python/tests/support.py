"""Real servers for the tests, and a proxy that loses responses."""

import http.client
import json
import socket
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

TESTS = Path(__file__).parent
ROOT = TESTS.parents[2]
CLI = ROOT / json.loads((ROOT / "package.json").read_text())["bin"]["quorate"]

PATIENCE_S = 60
"""The longest wait for a condition. Only a failing test waits this long."""


def until(condition):
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + PATIENCE_S
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.02)
    return value


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class Server:
    def __init__(self, *flags):
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self._command = ["node", CLI, "serve", "--listen", f"127.0.0.1:{self.port}", *flags]

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *exception):
        self.kill()

    def start(self):
        self._process = subprocess.Popen(self._command)
        try:
            until(self._is_ready)
        except BaseException:
            self.kill()
            raise

    def kill(self):
        self._process.kill()
        self._process.wait()

    def terminate(self):
        self._process.terminate()
        self._process.wait(PATIENCE_S)

    def _is_ready(self):
        assert self._process.poll() is None, "the server has exited"
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)
        try:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()


class LosingProxy(ThreadingHTTPServer):
    """Passes on each request, and drops the responses to the next `losses[method]` calls."""

    def __init__(self, server):
        super().__init__(("127.0.0.1", 0), _Forwarder)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.target_port = server.port
        self.losses = {}
        self.methods = []
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *exception):
        self.shutdown()
        self.server_close()


class _Forwarder(BaseHTTPRequestHandler):
    def do_POST(self):
        method = self.path.removeprefix("/v1/").partition("?")[0]
        request = self.rfile.read(int(self.headers["Content-Length"]))
        connection = http.client.HTTPConnection("127.0.0.1", self.server.target_port)
        connection.request("POST", self.path, request, dict(self.headers))
        response = connection.getresponse()
        body = response.read()
        connection.close()
        self.server.methods.append(method)
        if self.server.losses.get(method, 0) > 0:
            self.server.losses[method] -= 1
            return
        self.send_response(response.status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments):
        pass
