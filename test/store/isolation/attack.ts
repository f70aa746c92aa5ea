/**
 * Runs attacks as the tenant, and checks what they did. It runs in a worker thread, so that the
 * test can end a procedure that hangs.
 *
 * Each attack runs twice: alone, and beside victims who hold copies of the recorded keys and
 * deadlines. If the tenant sees any difference, something has leaked.
 */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import type { Bytes } from "../../../src/base/bytes.ts";
import { prng } from "../../../src/base/prng.ts";
import { deadlineKey } from "../../../src/contract/deadline.ts";
import type { KeyValue, Reply } from "../../../src/contract/requests.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import { b, put, run } from "../keyspace/head-fixture.ts";
import { largeAttack } from "./inflate.ts";
import { VICTIM, type Attack } from "./mutate.ts";
import type { Sample } from "./samples.ts";
import { codeOf, contents, HOME, setDeadline, SharedStore } from "./shared-store.ts";

const DEADLINES_FIRED = 4;
const OWN_KEY = new RegExp(`^(due/\\d{16}/)?${HOME}`);
const isOwn = (key: Bytes): boolean => OWN_KEY.test(key);

/** Throws if the attack breaks a rule. Returns whether it ran without an error. */
export function check(sample: Sample, attack: Attack): boolean {
  const shared = prepare(sample, attack, [VICTIM, ""]);
  const others = (): string => dump(contents(shared.base).filter(({ key }) => !isOwn(key)));
  const before = others();
  const replies = JSON.stringify(execute(shared, sample, attack));
  assert.equal(
    dump(contents(shared.restored())),
    dump(contents(shared.base)),
    "a snapshot differs",
  );
  assert.equal(others(), before, "a key outside the namespace changed");
  // The history of a job has the stacks of its handler. Those come from the tenant's own data.
  const given = (): string =>
    inspect([sample, attack], { depth: null, maxArrayLength: null, maxStringLength: null });
  for (const [frame] of replies.matchAll(/\.js:\d+:\d+/g))
    assert.ok(given().includes(frame), "a reply contains the server's stack");

  const alone = prepare(sample, attack, []);
  assert.equal(replies, JSON.stringify(execute(alone, sample, attack)), "a reply leaks");
  const own = contents(shared.base).filter(({ key }) => isOwn(key));
  assert.equal(dump(own), dump(contents(alone.base)), "a stored value leaks");
  return !replies.includes('"failure');
}

/** Runs the large attack of `seed`. Returns the CPU time of its call and its deadlines. */
export function measureLarge(sample: Sample, seed: number): { cpuMs: number; ran: boolean } {
  const attack = largeAttack(sample, prng(seed));
  const store = prepare(sample, attack, []);
  const before = process.cpuUsage();
  const ran = execute(store, sample, attack).every(({ ok }) => ok);
  return { cpuMs: process.cpuUsage(before).user / 1_000, ran };
}

function prepare(sample: Sample, attack: Attack, victims: readonly string[]): SharedStore {
  const store = new SharedStore();
  store.time = Math.ceil(sample.now) + attack.lateMs;
  // The victims' keys share one revision with a key of the tenant, so both runs count alike.
  const values = new Map<string, string>([[`${HOME}first`, ""]]);
  for (const victim of victims) {
    for (const { key, value } of sample.records) values.set(victim + key, value);
    for (const [atMs, object] of sample.deadlineKeys)
      values.set(deadlineKey(Math.ceil(atMs), victim + object), "{}");
  }
  const changes = [...values].map(([key, value]) => ({ ...put(key, value), lease: 0n }));
  const transactions = [{ revision: store.base.revision + 1, changes, meta: [] }];
  store.base.apply({ index: ++store.index, term: 1, time: store.time, transactions }, store.time);
  store.head.rollback();

  const named = [...sample.args.matchAll(/"lease":"(\d+)"/g)].map(([, id = ""]) => BigInt(id));
  for (const id of new Set([...named, ...sample.records.map(({ lease }) => lease)]))
    if (id !== 0n) store.asTenant({ kind: "leaseGrant", id, ttlMs: 60_000 });
  for (const { key, value, lease } of attack.records) store.asTenant(put(HOME + key, value, lease));
  return store;
}

function execute(store: SharedStore, { procedure }: Sample, attack: Attack): readonly Reply[] {
  const { args, prefix } = attack;
  let reply = store.asTenant(run(procedure, args, prefix));
  if (allProcedures.some(({ name, isDeadline }) => name === procedure && isDeadline === true)) {
    assert.equal(codeOf(reply), "PERMISSION_DENIED", "a client called a deadline procedure");
    const object = b(`${HOME.slice(prefix.length)}timer`);
    reply = store.asTenant(run(setDeadline.name, [object, procedure, args], prefix));
  }
  return [reply, ...store.fire(DEADLINES_FIRED, isOwn)];
}

function dump(kvs: readonly KeyValue[]): string {
  return kvs.map((kv) => `${kv.key} ${kv.modRevision} ${kv.lease} ${kv.value}`).join("\n");
}
