/** A fixed sequence of calls that uses the npm package `etcd3`. */
import { Etcd3 } from "etcd3";

/** Runs the calls and returns their results in order. Revisions are relative to the first put. */
export async function runScenario(endpoint: string): Promise<readonly unknown[]> {
  const client = new Etcd3({ hosts: `http://${endpoint}` });
  const results: unknown[] = [];
  try {
    const put = await client.put("js/a").value("1");
    const first = Number(put.header.revision);
    results.push(["get", await client.get("js/a").string(), await client.get("js/none").string()]);
    await client.put("js/b").value("2");
    results.push(["all", await client.getAll().prefix("js/").sort("Key", "Descend").strings()]);
    results.push(["keys", await client.getAll().prefix("js/").keys()]);
    results.push(["count", await client.getAll().prefix("js/").count()]);

    const txn = await client
      .if("js/a", "Value", "==", "1")
      .and("js/none", "Version", "==", 0)
      .then(client.put("js/c").value("3"), client.get("js/c"))
      .else(client.delete().key("js/a"))
      .commit();
    results.push([
      "transaction",
      txn.succeeded,
      txn.responses.length,
      Number(txn.header.revision) - first,
    ]);
    const refused = await client
      .if("js/a", "Mod", "==", 0)
      .then()
      .else(client.get("js/a"))
      .commit();
    results.push(["failed transaction", refused.succeeded, refused.responses.length]);

    const lease = client.lease(20, { autoKeepAlive: false });
    await lease.put("js/leased").value("5");
    await lease.keepaliveOnce();
    results.push(["leased", await client.get("js/leased").string()]);
    await lease.revoke();
    results.push(["revoked", await client.get("js/leased").string()]);

    results.push(["watch", await runWatch(client)]);
    results.push(["lock", await runLock(client)]);
    results.push(["election", await runElection(client)]);
    const gone = await client.delete().prefix("js/");
    results.push(["delete", gone.deleted, await client.getAll().prefix("js/").count()]);
    const missing = await client.getAll().prefix("js/").revision(first).strings();
    results.push(["past", missing]);
  } finally {
    client.close();
  }
  return results;
}

async function runWatch(client: Etcd3): Promise<readonly unknown[]> {
  const seen: unknown[] = [];
  const watcher = await client.watch().prefix("js/w/").withPreviousKV().create();
  const enough = new Promise<void>((resolve) => {
    const record = (kind: string, key: string, value: string, before: string | undefined): void => {
      seen.push([kind, key, value, before]);
      if (seen.length === 3) resolve();
    };
    watcher.on("put", (kv, previous) =>
      record("put", kv.key.toString(), kv.value.toString(), previous?.value.toString()),
    );
    watcher.on("delete", (kv, previous) =>
      record("delete", kv.key.toString(), kv.value.toString(), previous?.value.toString()),
    );
  });
  await client.put("js/w/1").value("a");
  await client.put("js/w/1").value("b");
  await client.delete().key("js/w/1");
  await enough;
  await watcher.cancel();
  return seen;
}

/** Tries to acquire a lock while it is held, and again after it is released. */
async function runLock(client: Etcd3): Promise<readonly unknown[]> {
  const lock = client.lock("js");
  await lock.acquire();
  const second = await client
    .lock("js")
    .acquire()
    .then(
      () => "acquired",
      (error: unknown) => (error as Error).name,
    );
  await lock.release();
  const third = client.lock("js");
  await third.acquire();
  await third.release();
  return [second, "acquired after release"];
}

async function runElection(client: Etcd3): Promise<readonly unknown[]> {
  const election = client.election("js-chief", 10);
  const campaign = election.campaign("me");
  await new Promise<void>((resolve) => campaign.once("elected", () => resolve()));
  const leader = await election.leader();
  await campaign.resign();
  return [leader];
}
