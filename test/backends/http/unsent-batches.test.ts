/** Tests the outcome of a call that gives up while it shares a batch. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { failsWith } from "../../../src/conformance/keyspace/fixture.ts";
import type { CallOptions } from "../../../src/contract/keyspace.ts";
import { connect, type Primitives } from "../../../src/sdk/index.ts";
import { handling, listen } from "./gateway.ts";

const [SHORT, LONG] = [{ timeoutMs: 300 }, { timeoutMs: 60_000 }];

interface Write {
  /** `amount` is a power of two, so that a sum shows which writes have happened. */
  readonly write: (q: Primitives, amount: number, options: CallOptions) => Promise<unknown>;
  readonly sum: (q: Primitives) => Promise<number>;
}

const AMOUNTS = [1, 2, 4, 8];
const times = <T>(length: number, item: T): T[] => Array.from({ length }, () => item);
async function sumWhere(has: (amount: number) => Promise<boolean>): Promise<number> {
  const found = await Promise.all(AMOUNTS.map(has));
  return AMOUNTS.reduce((sum, amount, at) => sum + (found[at] ? amount : 0), 0);
}

const WRITES: Readonly<Record<string, Write>> = {
  "a counter's add": {
    write: (q, amount, options) => q.counter("n").add(amount, options),
    sum: (q) => q.counter("n").get(),
  },
  "a queue's add": {
    write: (q, amount, options) => q.queue("jobs").add(null, { id: `job${amount}`, ...options }),
    sum: (q) => sumWhere(async (each) => (await q.queue("jobs").get(`job${each}`)) !== undefined),
  },
  "a topic's publish": {
    write: (q, amount, options) =>
      q.topic("events").publishMany(times(amount, { payload: 0 }), options),
    sum: async (q) => (await q.topic("events").publish(0)).position,
  },
  "a document's append": {
    write: (q, amount, options) =>
      q.document("page").append(times(amount, Uint8Array.of(1)), options),
    sum: async (q) => (await q.document("page").append([Uint8Array.of(1)])).position - 1,
  },
  "a lock's tryAcquire": {
    write: (q, amount, options) => q.lock(`lock${amount}`).tryAcquire(options),
    sum: (q) => sumWhere(async (each) => !(await q.lock(`lock${each}`).tryAcquire()).ok),
  },
};

/** Returns a client with a session. Its gateway handles each request after `gate.delayMs`. */
async function start(t: TestContext, sql?: object) {
  const store = await connect("memory:");
  if (sql !== undefined) Object.assign(store.commitment.keyspace, { sql: async () => sql });
  const [handle, gate] = [handling(store), { delayMs: 0 }];
  const serve: typeof handle = (request, response) =>
    void setTimeout(() => request.destroyed || handle(request, response), gate.delayMs);
  let gateway = await listen(serve);
  const q = await connect(gateway.url("write.a"), { sessionTtlMs: 60_000 });
  t.after(() => q.close().then(() => Promise.all([gateway.close(), store.close()])));
  await q.lock("session").tryAcquire();
  const suspend = async (): Promise<void> => {
    await gateway.close();
    await failsWith(q.kv.get("probe", SHORT), "TIMEOUT");
  };
  const resume = async (): Promise<void> => void (gateway = await listen(serve, gateway.port));
  return { q, stored: store.namespace("a"), gate, suspend, resume };
}

describe("calls that share a batch", { concurrency: true }, () => {
  for (const [name, { write, sum }] of Object.entries(WRITES)) {
    test(`[HTB-3] ${name} that gives up while suspended is definite, and the rest of its batch succeeds`, async (t) => {
      const { q, stored, suspend, resume } = await start(t);
      await suspend();
      const stop = new AbortController();
      const first = write(q, 1, LONG);
      const timedOut = failsWith(write(q, 2, SHORT), "TIMEOUT", "definite");
      const aborted = failsWith(write(q, 4, { signal: stop.signal }), "ABORTED", "definite");
      const all = Promise.all([first, aborted, write(q, 8, LONG)]);
      all.catch(() => {});
      await timedOut;
      stop.abort();
      await resume();
      await all;
      assert.equal(await sum(stored), 1 + 8);
    });

    test(`[HTB-3] ${name} is definite if its whole batch times out while suspended`, async (t) => {
      const { q, stored, suspend, resume } = await start(t);
      await suspend();
      await Promise.all(
        [1, 2, 4].map((each) => failsWith(write(q, each, SHORT), "TIMEOUT", "definite")),
      );
      await resume();
      await write(q, 8, LONG);
      assert.equal(await sum(stored), 8);
    });

    test(`[HTB-2] ${name} whose batch was sent times out as indefinite, and the batch is not repeated`, async (t) => {
      const { q, stored, gate } = await start(t);
      gate.delayMs = 2_000;
      const [first, late, last] = [
        write(q, 1, LONG),
        write(q, 2, { timeoutMs: 1_500 }),
        write(q, 8, LONG),
      ];
      await failsWith(late, "TIMEOUT", "indefinite");
      gate.delayMs = 0;
      await Promise.all([first, last]);
      // A lock undoes a late join.
      assert.equal((await sum(stored)) | 2, 1 + 2 + 8);
    });
  }

  test("[HTB-3] an announcement that times out while suspended is definite", async (t) => {
    const { q, suspend, resume } = await start(t);
    await suspend();
    await failsWith(
      q.document("page").announce("ann", Uint8Array.of(1), SHORT),
      "TIMEOUT",
      "definite",
    );
    await resume();
  });

  test("[HTB-3] a publish that times out while it waits for staged calls is definite", async (t) => {
    const { q, stored, suspend, resume } = await start(t, {
      awaitStaged: async () => {},
      guardTable: {},
    });
    await suspend();
    const kept = q.topic("events").publish("kept", LONG);
    kept.catch(() => {});
    await failsWith(q.topic("events").publish("late", SHORT), "TIMEOUT", "definite");
    await resume();
    await kept;
    assert.equal((await stored.topic("events").publish("next")).position, 1);
  });

  test("[HTB-3] a batch that times out before a lazy connection has opened is definite", async (t) => {
    const gateway = await listen(() => {});
    const q = connect.lazy(gateway.url("write.a"));
    t.after(() => gateway.close().then(() => q.close()));
    await failsWith(q.counter("n").add(1, SHORT), "TIMEOUT", "definite");
  });

  test("[HTB-3] an outage ends although calls time out faster than the probe returns", async (t) => {
    const { q, gate, suspend, resume } = await start(t);
    await suspend();
    gate.delayMs = 300;
    await resume();
    // The patient call joins a batch whose other calls keep timing out.
    const add = (): void =>
      void q
        .counter("n")
        .add(0, { timeoutMs: 50 })
        .catch(() => {});
    const timer = setInterval(add, 10);
    t.after(() => clearInterval(timer));
    await sleep(100);
    assert.deepEqual(await q.counter("n").add(1), { ok: true, value: 1 });
  });
});
