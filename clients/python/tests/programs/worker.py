"""Records each run, and holds it until the file `proceed` exists.

Arguments: URL, namespace, folder.
"""

import os
import sys
import time
from pathlib import Path

from quorate import Quorate

url, namespace, folder = sys.argv[1:]


def record(event):
    with Path(folder, "events").open("a") as events:
        events.write(f"{os.getpid()} {event}\n")


def handle(job):
    record("start")
    while not Path(folder, "proceed").exists():
        time.sleep(0.02)
    time.sleep(0.02)
    record("end")
    return "python"


queue = Quorate(url, namespace=namespace).queue("shared")
worker = queue.work(handle, concurrency=2, claim_for=4, poll=0.5, stop_on_sigterm=True)
record("ready")
worker.wait()
