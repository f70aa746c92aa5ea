/** Tests load shedding and admission in virtual time, for each part of a client that sends calls in batches. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Entry, Lane, type LaneOptions } from "../../src/backends/commands/lane.ts";
import { NEVER } from "../../src/backends/executor/role.ts";
import { optimistic } from "../../src/backends/optimistic/pump.ts";
import type { Bytes } from "../../src/base/bytes.ts";
import { QuorateError } from "../../src/base/errors.ts";
import { sleep } from "../../src/base/ports/clock.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import type { CommitmentLayer } from "../../src/contract/layer.ts";
import { procedure, procedureSet } from "../../src/contract/procedure.ts";
import { Shedding, wasShed } from "../../src/contract/shedding.ts";
import { Batcher } from "../../src/mechanisms/kit/batcher.ts";
import { SCRIPT } from "../support/executor/scripts.ts";
import { ALWAYS, Scene } from "./executor/scenes.ts";

/** The calls of each sender are so large that this many fill a batch. */
const BATCH_CALLS = 8;
const BATCH_MS = 50;
const TIMEOUT_MS = 1_000;
const OPTIONS = { timeoutMs: TIMEOUT_MS };
const KEY = "k" as Bytes;

/** Writes `value` to the scene's store. */
type Send = (value: string) => Promise<unknown>;

async function commit({ machine, server, store }: Scene, values: readonly string[]): Promise<void> {
  await sleep(machine.clock, server.flushMs);
  for (const value of values) store.write(KEY, value as Bytes);
}

function batcher(scene: Scene): Send {
  class Writes extends Batcher<string, undefined> {
    readonly send: Send = (value) => this.enqueue(value, OPTIONS).result;

    protected override onBusy(): () => void {
      return () => {};
    }

    protected override async sendNext(): Promise<void> {
      const { calls } = this.take(BATCH_CALLS);
      const values = calls.map(({ item }) => item);
      await commit(scene, values);
      for (const call of calls) call.resolve(undefined);
    }
  }
  return new Writes({ clock: scene.machine.clock, keyspace: {} } as CommitmentLayer, "x").send;
}

function lane(scene: Scene): Send {
  const { clock, random: entropy } = scene.machine;
  const message = (entries: readonly { command: { value: string } }[]) => async () => {
    const values = entries.map(({ command }) => command.value);
    await commit(scene, values);
    return values;
  };
  const connection = { open: () => {}, release: () => {} };
  const options = { clock, entropy, label: "x", connection, faults: {}, onHealth: () => {} };
  const writes = new Lane({ ...options, limitMs: TIMEOUT_MS, message } as unknown as LaneOptions);
  return (value) =>
    new Promise((onResult, reject) => {
      clock.after(TIMEOUT_MS, reject);
      writes.add({
        command: { value } as unknown as Entry["command"],
        bytes: (2 << 20) / BATCH_CALLS,
        state: { sent: false },
        isWanted: true,
        isUrgent: value === "heartbeat",
        timeoutMs: TIMEOUT_MS,
        deadline: clock.monotonicMs() + TIMEOUT_MS,
        onResult,
        onError: (failure) => reject(new QuorateError(failure)),
      });
    });
}

async function runner(scene: Scene, posts: boolean): Promise<Send> {
  const put = procedure("test/put@1", (tx, text: string) => tx.put(KEY, text as Bytes), String);
  const batch = { ...put, callsIn: () => 128 / BATCH_CALLS };
  const procedures = procedureSet([SCRIPT, batch]);
  if (posts) await scene.addExecutor(ALWAYS, procedures);
  const client = await scene.addCaller(NEVER, procedures);
  return (value) => client.runner.run(batch, value, OPTIONS);
}

function pump(scene: Scene): Send {
  const { clock, random: entropy } = scene.machine;
  const put = procedure(
    "test/put@1",
    (tx, value: string) => {
      for (let at = 0; at < 120 / BATCH_CALLS; at++)
        tx.put(`${value}/${at}` as Bytes, value as Bytes);
    },
    () => KEY,
  );
  const run = optimistic({ label: "x" } as Keyspace, {
    clock,
    entropy,
    now: () => scene.now(),
    transact: async ({ success }) => {
      const values = success.flatMap((each) => (each.kind === "put" ? [each.value] : []));
      await commit(scene, values);
      return { succeeded: true, revision: scene.store.revision, responses: [] };
    },
  });
  return (value) => run(put, value, OPTIONS);
}

type Sender = (scene: Scene) => Send | Promise<Send>;

const ADMITTING_SENDERS: Record<string, Sender> = {
  "a batcher": batcher,
  "a runner that commits": (scene) => runner(scene, false),
  "a runner that posts": (scene) => runner(scene, true),
};
const SENDERS = { ...ADMITTING_SENDERS, "a lane": lane, "the commit pump": pump };

async function setUp(sender: Sender) {
  const scene = new Scene();
  scene.latencyMs = 0.1;
  const send = await sender(scene);
  scene.server.flushMs = BATCH_MS;
  const counts = { made: 0, succeeded: 0 };
  const shed: { value: string; error: QuorateError; waitedMs: number }[] = [];
  const refused: string[] = [];
  const call = async (): Promise<void> => {
    const [value, beganAt] = [`call ${counts.made++}`, scene.now()];
    try {
      await send(value);
      counts.succeeded++;
    } catch (error) {
      if (QuorateError.is(error, "OVERLOADED") && error.outcome === "definite") refused.push(value);
      else if (QuorateError.is(error) && wasShed(error))
        shed.push({ value, error, waitedMs: scene.now() - beganAt });
    }
  };
  /** Makes calls at `load` times the capacity. */
  const offer = async (load: number, forMs: number): Promise<void> => {
    for (let atMs = 0; atMs < forMs; atMs += BATCH_MS / BATCH_CALLS / load)
      scene.machine.in(atMs, () => void call());
    await scene.run(forMs);
  };
  return { scene, send, counts, shed, refused, offer };
}

for (const [name, sender] of Object.entries(SENDERS)) {
  test(`[PROC-SHED] ${name} keeps its rate at twice its capacity, and shed calls have no effect`, async () => {
    const { scene, counts, shed, offer } = await setUp(sender);
    await offer(2, 3 * TIMEOUT_MS);
    const before = counts.succeeded;
    await offer(2, 40 * BATCH_MS);
    const share = (counts.succeeded - before) / (40 * BATCH_CALLS);
    assert.ok(share > 0.9, `calls succeeded at ${share} of the capacity`);
    await scene.run(2 * TIMEOUT_MS);
    const changes = scene.store.history.flatMap((each) => each.changes);
    const written = new Set<unknown>(changes.map(({ kv }) => kv?.value));
    assert.ok(shed.length > 0 && written.has("call 0"));
    for (const { value, error } of shed) {
      assert.deepEqual([error.code, error.outcome], ["TIMEOUT", "definite"]);
      assert.ok(!written.has(value), `${value} was written`);
    }
  });

  test(`[PROC-SHED] ${name} sheds no call before half of its timeout`, async () => {
    const { scene, shed, offer } = await setUp(sender);
    scene.server.flushMs = 4 * BATCH_MS;
    await offer(0.5, 2 * TIMEOUT_MS);
    assert.ok(shed.length > 0);
    for (const { waitedMs } of shed) assert.ok(waitedMs >= TIMEOUT_MS / 2, `${waitedMs} ms`);
  });

  test(`[PROC-SHED] ${name} loses no call in one stall`, async () => {
    const { scene, counts, offer } = await setUp(sender);
    await offer(0.5, 4 * BATCH_MS);
    scene.server.flushMs = 0.6 * TIMEOUT_MS;
    await offer(0.5, 2 * BATCH_MS);
    scene.server.flushMs = BATCH_MS;
    await offer(0.5, TIMEOUT_MS);
    await scene.run(TIMEOUT_MS);
    assert.equal(counts.succeeded, counts.made);
  });

  test(`[PROC-SHED] ${name} loses no call of a burst that takes almost the whole timeout`, async () => {
    const { scene, counts, offer } = await setUp(sender);
    await offer(0.9 * TIMEOUT_MS, 1);
    await scene.run(TIMEOUT_MS);
    assert.equal(counts.succeeded, counts.made);
  });
}

for (const [name, sender] of Object.entries(ADMITTING_SENDERS))
  test(`[PROC-ADMIT] ${name} refuses the excess calls at three times its capacity, and they have no effect`, async () => {
    const { scene, counts, refused, offer } = await setUp(sender);
    await offer(3, 3 * TIMEOUT_MS);
    const [succeeded, earlier] = [counts.succeeded, refused.length];
    await offer(3, 40 * BATCH_MS);
    assert.ok(counts.succeeded - succeeded > 0.9 * 40 * BATCH_CALLS);
    assert.ok(refused.length - earlier > 1.9 * 40 * BATCH_CALLS);
    await scene.run(2 * TIMEOUT_MS);
    const changes = scene.store.history.flatMap((each) => each.changes);
    const written = new Set<unknown>(changes.map(({ kv }) => kv?.value));
    assert.ok(written.has("call 0") && !refused.some((value) => written.has(value)));
  });

test("[PROC-SHED] a heartbeat passes the backlog of a lane", async () => {
  const { scene, send, offer } = await setUp(lane);
  await offer(2, 3 * TIMEOUT_MS);
  await scene.finish(send("heartbeat"), 3 * BATCH_MS);
});

/** Returns the deadlines of the calls that are shed after batches of `sizes`, each of 100 ms. */
function shedAfter(sizes: number[], deadlines: number[], isPartlyApplied = false): number[] {
  const shedding = new Shedding();
  for (const size of sizes) shedding.noteBatch(size, 100);
  const calls = deadlines.map((deadline) => ({ deadline, timeoutMs: TIMEOUT_MS, isPartlyApplied }));
  return shedding.select(calls, 0).map(({ deadline }) => deadline);
}

test("[PROC-SHED] a backlog that would end in time loses no call", () => {
  assert.deepEqual(shedAfter([1, 1], [250, 250, 900]), []);
  assert.deepEqual(shedAfter([1, 1], [150, 150, 900]), [150, 150]);
});

test("[PROC-SHED] a call that is partly applied is not shed", () => {
  assert.deepEqual(shedAfter([1, 1], [150, 150, 900], true), []);
});

test("[PROC-SHED] an earlier large batch does not prevent shedding", () => {
  assert.deepEqual(shedAfter([500, 1, 1], [150, 150, 900]), [150, 150]);
});
