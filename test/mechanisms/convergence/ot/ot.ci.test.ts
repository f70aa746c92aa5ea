/** Tests operational transformation with real servers on a real store, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { QuorateError } from "../../../../src/base/errors.ts";
import { sleep } from "../../../../src/base/ports/clock.ts";
import { prng } from "../../../../src/base/prng.ts";
import {
  type OtClient,
  otClient,
  type OtSubmission,
} from "../../../../src/sdk/structures/index.ts";
import { type OtServer, otServer } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";
import { sumOverSeeds } from "../../sum-over-seeds.ts";

const at = (position: number, client: string, ...operation: (number | string)[]): OtSubmission => ({
  generation: 1,
  position,
  client,
  sequence: position,
  operation,
});

async function firstChange(server: OtServer, position: number): Promise<unknown> {
  for await (const change of server.follow({ from: { generation: 1, position } })) return change;
  return assert.fail("the changes ended");
}

test("[OT-4] servers that race store one first text, and each operation once", async () => {
  await using world = await virtual();
  const [a, b] = [otServer(world.q, "t"), otServer((await world.another("b")).q, "t")];
  const opened = await Promise.all([a, b].map((each) => each.open({ initial: "cart" })));
  for (const state of opened) assert.deepEqual(state, { generation: 1, position: 1, text: "cart" });
  const twice = await Promise.all([a, b].map((each) => each.submit(at(1, "ann", "s"))));
  const outcomes = twice.map((each) => (each.ok ? `${each.position} ${each.duplicate}` : each.why));
  assert.deepEqual(outcomes.sort(), ["2 false", "2 true"]);
  await Promise.all([a.submit(at(1, "bob", 3, -1)), b.submit(at(1, "eve", 4, "f"))]);
  assert.equal((await otServer(world.q, "t").open()).text, "scarf");
});

test("[OT-5] a client behind the snapshot goes on, unless it is behind the kept operations", async () => {
  await using world = await virtual();
  const serve = (): OtServer => otServer(world.q, "t", { keepOperations: 3 });
  const first = serve();
  for (const [position, letter] of Array.from("abcdef").entries())
    await first.submit(at(position, "ann", position, letter));
  await world.clock.advance(100);
  assert.equal((await world.q.document("t").load()).snapshot?.position, 6);

  const server = serve();
  const stored = { kind: "operation", position: 4, client: "ann", sequence: 3 };
  assert.deepEqual(await firstChange(server, 3), { ...stored, operation: [3, "d"] });
  assert.deepEqual(await firstChange(server, 2), { kind: "too-old" });
  const again = await server.submit(at(3, "ann", 3, "d"));
  assert.deepEqual(again, { ok: true, position: 4, duplicate: true });
  const old = await server.submit(at(2, "ann", 2, "c"));
  assert.equal(old.ok || old.reason, "too-old");
  assert.equal((await server.submit(at(3, "bob", 3, "!"))).ok, true);
  assert.equal((await first.open()).text, "abcdef!");
});

test("[OT-5] a stale client or server changes nothing in a document that was created again", async () => {
  await using world = await virtual();
  const stale = otServer(world.q, "t");
  await stale.open({ initial: "old" });
  await world.q.document("t").delete();
  await otServer(world.q, "t").open({ initial: "new" });
  const result = await stale.submit(at(1, "ann", -3));
  assert.equal(result.ok || result.reason, "deleted");
  assert.deepEqual(await firstChange(stale, 1), { kind: "deleted" });
  assert.deepEqual(await stale.open(), { generation: 2, position: 1, text: "new" });
});

test("[OT-2] [OT-6] a bad submission is not stored, and a foreign document is not touched", async () => {
  await using world = await virtual();
  const server = otServer(world.q, "t");
  await server.open({ initial: "🚀" });
  const valid = at(1, "ann", "😀");
  const bad = [null, at(1, "a", "\ud83d"), at(1, "a", 2, "x"), at(0, "a", -1), at(2, "a", "x")];
  const fields = Object.keys(valid).map((name) => ({ ...valid, [name]: 0.5 }));
  for (const each of [...bad, ...fields, at(1, "a".repeat(65))])
    await assert.rejects(server.submit(each as never), { code: "INVALID", outcome: "definite" });
  for (const steps of [["x".repeat(2 ** 22 - 8), "x"], new Array<number>(10_001).fill(0)])
    await assert.rejects(server.submit(at(1, "a", ...steps)), { code: "TOO_LARGE" });
  await server.submit(valid);
  assert.deepEqual(await server.open(), { generation: 1, position: 2, text: "😀🚀" });

  await world.q.document("other").append(Uint8Array.of(1, 255));
  await assert.rejects(otServer(world.q, "other").submit(valid), {
    code: "DAMAGED",
    help: /another format/,
  });
  assert.equal((await world.q.document("other").load()).position, 1);
});

test("[OT-10] a call that waits for an earlier one obeys its timeout and signal, and stores nothing", async () => {
  await using world = await virtual();
  const slow = wrapped(world.q, (inner) => ({
    call: (request, options) =>
      sleep(world.q.commitment.clock, 5_000).then(() => inner.call(request, options)),
  }));
  const server = otServer(slow, "t");
  const opening = server.open();
  const aborting = new AbortController();
  const errors: string[] = [];
  for (const options of [{ timeoutMs: 100 }, { signal: aborting.signal }])
    server
      .submit(at(0, "ann", "x"), options)
      .catch(({ code, outcome }: QuorateError) => errors.push(`${code} ${outcome}`));
  aborting.abort();
  await world.clock.advance(200);
  assert.deepEqual(errors, ["ABORTED definite", "TIMEOUT definite"]);
  await world.clock.runUntil(opening);
  assert.equal((await world.clock.runUntil(server.open())).text, "");
});

test("an error names the argument or the step that is wrong", async () => {
  await using world = await virtual();
  const [server, log] = [otServer(world.q, "t"), world.q.document("t")];
  const client = otClient(await server.open({ initial: "🚀!" }), { send() {} });
  assert.throws(() => client.edit([3, "x"]), /passes the end of the text, which is at 2\./);
  assert.throws(() => client.edit([1, 0.5]), /step 2 of the operation is 0\.5/);
  assert.throws(() => client.receive({ kind: "too-old" } as never), /is "too-old".*open the text/);
  await assert.rejects(server.follow({ from: 1 as never }).next(), /from is 1\. Give the version/);
  await assert.rejects(log.follow({ from: 1 as never }).next(), /from is 1\. Give the result/);
  await assert.rejects(log.append([Uint8Array.of(1), 2 as never]), /was given 2 to append/);
});

test("[OT-9] large operations are compacted early, also by servers that live for one call", async () => {
  await using world = await virtual();
  const kept = otServer(world.q, "kept");
  for (let position = 0; position < 3; position++) {
    const submission = at(position, "ann", "x".repeat(400_000));
    await kept.submit(submission);
    await otServer(world.q, "brief").submit(submission);
  }
  await world.clock.advance(100);
  for (const name of ["kept", "brief"])
    assert.equal((await world.q.document(name).explain()).updatesSinceSnapshot, 0, name);
});

test("[OT-9] a small text that is often replaced stays small in the store", async () => {
  await using world = await virtual();
  const server = otServer(world.q, "t");
  for (let position = 0; position < 12; position++) {
    await server.submit(at(position, "ann", "x".repeat(200_000), position && -200_000));
    await world.clock.advance(10);
  }
  assert.ok((await world.q.document("t").explain()).sizeBytes < 1_500_000);
});

test("[OT-10] a long transformation lets timers run", async () => {
  await using world = await virtual();
  const server = otServer(world.q, "t");
  await server.open({ initial: "a".repeat(5_000) });
  for (let position = 1; position < 16; position++) await server.submit(at(position, "ann", "x"));
  const steps = Array.from({ length: 9_000 }, (_, index) => (index % 2 === 0 ? 1 : "y"));
  const order: string[] = [];
  void server.submit(at(1, "bob", ...steps, 10_000, -1)).catch(() => order.push("refused"));
  world.q.commitment.clock.after(0, () => void order.push("timer"));
  await world.clock.advance(10);
  assert.deepEqual(order, ["timer", "refused"]);
});

const KEEP = 30;

/** Four clients edit through two servers. Submissions are lost, late and repeated, and servers die. */
async function simulate(seed: number): Promise<{ duplicates: number; compactions: number }> {
  await using world = await virtual({ seed });
  const random = prng(seed);
  const below = (bound: number): number => random.below(Math.max(1, bound));
  const start = async () => {
    const process = await world.another("server");
    return { process, server: otServer(process.q, "t", { keepOperations: KEEP }) };
  };
  const servers = [await start(), await start()];
  const anyServer = (): OtServer => (servers[below(2)] ?? assert.fail()).server;
  const network: OtSubmission[] = [];
  let duplicates = 0;
  const submit = (submission: OtSubmission): void => {
    const count = (result: object): number =>
      (duplicates += Number(Reflect.get(result, "duplicate") === true));
    // The call of a killed server never ends. An error fails the test.
    void anyServer().submit(submission).then(count);
  };
  const state = await anyServer().open();
  const clients = [0, 1, 2, 3].map(() => otClient(state, { send: (each) => network.push(each) }));
  const observer = otServer(world.q, "t", { keepOperations: KEEP });
  /** Passes up to `count` stored operations to a client. */
  const deliver = async (client: OtClient, count: number): Promise<void> => {
    const end = Math.min((await observer.open()).position, client.version.position + count);
    if (client.version.position >= end) return;
    for await (const change of observer.follow({ from: client.version })) {
      assert.ok(change.kind === "operation", change.kind);
      client.receive(change);
      if (change.position === end) break;
    }
  };

  // Each character is typed once, so a lost or repeated edit shows in the end.
  const alive = new Set<string>();
  for (let step = 0; step < 800; step++) {
    const client = clients[below(4)] ?? assert.fail();
    const points = Array.from(client.text);
    const [action, offset] = [below(100), below(points.length + 1)];
    if (action < 30) {
      const typed = String.fromCodePoint((step % 2 === 0 ? 0x1f600 : 0x400) + step);
      client.edit([offset, typed]);
      alive.add(typed);
    } else if (action < 36) {
      const deleted = points.slice(offset, offset + 2);
      client.edit([offset, -deleted.length]);
      for (const each of deleted) alive.delete(each);
    } else if (action < 46) client.resend();
    else if (action < 48) network.splice(below(network.length), 1);
    else if (action < 72) network.splice(below(network.length), 2).forEach(submit);
    else if (action < 97) await deliver(client, 1 + below(10));
    else {
      // The server dies before, during or after an append.
      network.splice(0, 2).forEach(submit);
      for (let turns = below(20); turns > 0; turns--)
        await new Promise((next) => process.nextTick(next));
      servers.shift()?.process.kill();
      servers.push(await start());
    }
    if (below(3) === 0) await world.clock.advance(1);
    if (step % 50 === 0) for (const each of clients) await deliver(each, Infinity);
  }
  for (let round = 0; round < 3; round++)
    for (const client of clients) {
      client.resend();
      for (const submission of network.splice(0)) await anyServer().submit(submission);
      for (const each of clients) await deliver(each, Infinity);
    }
  const { text } = await otServer(world.q, "t").open();
  for (const client of clients) assert.deepEqual([client.text, client.isConfirmed], [text, true]);
  assert.deepEqual(Array.from(text).sort(), [...alive].sort());
  const { snapshot } = await world.q.document("t").load();
  return { duplicates, compactions: Number(snapshot !== undefined) };
}

test("[OT-7] clients end equal, with each edit once, although servers are killed", async (t) => {
  const sum = await sumOverSeeds(t, { count: 10_000, ms: 1_000 }, (seed) =>
    simulate(seed).catch((cause: unknown) => {
      throw new Error(`QUORATE_SEED=${seed} failed`, { cause });
    }),
  );
  assert.ok(sum.duplicates > 0 && sum.compactions > 0);
});
