"""Runs a fixed sequence of calls with Python's etcd3 package and prints the results as JSON lines.
Revisions are relative to the first put, and lease ids are omitted."""
import json
import sys
import threading

import etcd3

host, port = sys.argv[1].rsplit(":", 1)
client = etcd3.client(host=host, port=int(port), timeout=10)


def report(what, *values):
    print(json.dumps([what, *[v.decode() if isinstance(v, bytes) else v for v in values]]))


first = client.put("py/a", "1").header.revision
report("put", client.put("py/b", "2", prev_kv=True).header.revision - first)
value, meta = client.get("py/a")
report("get", value, meta.key, meta.version, meta.mod_revision - first, meta.create_revision - first)
report("absent", client.get("py/none")[0])
report("prefix", [[v.decode(), m.key.decode()] for v, m in client.get_prefix("py/", sort_order="descend")])
report("range", [v.decode() for v, _ in client.get_range("py/a", "py/b")])
report("replace", client.replace("py/a", "1", "one"), client.replace("py/a", "1", "two"))
report("put if absent", client.put_if_not_exists("py/a", "x"), client.put_if_not_exists("py/c", "3"))

ok, answers = client.transaction(
    compare=[client.transactions.value("py/a") == "one", client.transactions.version("py/b") > 0],
    success=[client.transactions.put("py/d", "4"), client.transactions.get("py/d")],
    failure=[client.transactions.delete("py/a")],
)
report("transaction", ok, [[v.decode(), m.key.decode()] for v, m in answers[1]])
ok, answers = client.transaction(
    compare=[client.transactions.mod("py/a") == 0],
    success=[],
    failure=[client.transactions.get("py/a")],
)
report("failed transaction", ok, [v.decode() for v, _ in answers[0]])

lease = client.lease(60)
client.put("py/leased", "5", lease=lease)
report("lease", lease.granted_ttl, lease.remaining_ttl > 50, [key.decode() for key in lease.keys])
report("refresh", lease.refresh()[0].TTL)
lease.revoke()
report("revoked", client.get("py/leased")[0])

seen, enough = [], threading.Event()


def on_events(response):
    for event in response.events:
        seen.append([type(event).__name__, event.key.decode(), event.value.decode()])
        if len(seen) == 3:
            enough.set()


watch = client.add_watch_prefix_callback("py/w/", on_events)
client.put("py/w/1", "a")
client.put("py/w/1", "b")
client.delete("py/w/1")
report("heard in time", enough.wait(20))
client.cancel_watch(watch)
report("watch", seen)

events, cancel = client.watch("py/a", start_revision=first)
report("watch of the past", [next(events).value.decode() for _ in range(2)])
cancel()

with client.lock("py", ttl=20) as lock:
    report("lock", lock.is_acquired())
report("unlocked", lock.is_acquired())
report("delete", client.delete("py/a"), client.delete("py/a"), client.delete_prefix("py/").deleted)

try:
    client.get("py/b", revision=first + 100_000)
except TypeError:
    pass
client.compact(client.put("py/z", "9").header.revision)
report("members", len(list(client.members)), client.status().leader is not None)
