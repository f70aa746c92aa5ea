/** Checks the invariants of a queue by reading its stored keys. */
import assert from "node:assert/strict";
import { utf8, type Bytes } from "../../../../src/base/bytes.ts";
import {
  jobRecord,
  triesOf,
  workerOf,
} from "../../../../src/mechanisms/assignment/queue/layout.ts";
import { tenantOf } from "../../../../src/mechanisms/assignment/queue/tenants.ts";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { checkTenants } from "./tenant-invariants.ts";

interface Entry {
  readonly key: string;
  readonly value: Bytes;
}

/**
 * Asserts that each job has a record and exactly one state entry, and that all counts are correct.
 */
export function checkInvariants(entries: Iterable<Entry>, prefix: string, isReviewed = true): void {
  const states = new Map<string, string[]>();
  const [slots, slotsTaken] = [new Map<string, number>(), new Map<string, number>()];
  const [held, holds] = [new Map<string, number>(), new Map<string, number>()];
  const parked = new Set<string>();
  const all = [...entries].filter(({ key }) => key.startsWith(prefix));
  const jobs = new Map(
    all.flatMap(({ key, value }) => {
      const part = key.slice(prefix.length);
      return part.startsWith("j")
        ? [[part.slice(1), jobRecord.decode({ key: key as Bytes, value })] as const]
        : [];
    }),
  );
  const values = new Map(all.map(({ key, value }) => [key.slice(prefix.length), value]));
  const has = (part: string): boolean => values.has(part);
  const shared = [...values].flatMap(([part, value]) =>
    part.startsWith("!") && value.startsWith('{"payloadBytes":') ? part.slice(10) : [],
  );
  for (const name of new Set(shared.filter((each) => !jobs.has(each) && has(`J${each}`))))
    assert.equal(
      shared.filter((each) => each === name).length,
      Number(values.get(`N${name}`) ?? 1),
      `the notices that share the payload of ${name}`,
    );
  const add = (map: Map<string, number>, name: string, by: number): void =>
    void map.set(name, (map.get(name) ?? 0) + by);
  for (const { key, value } of all) {
    const [letter = "", rest] = [key.at(prefix.length), key.slice(prefix.length + 1)];
    const before = rest.slice(0, Math.max(0, rest.lastIndexOf("/")));
    const after = rest.slice(rest.lastIndexOf("/") + 1);
    const name = { r: after.slice(2), p: after, c: after, h: rest }[letter] ?? rest.slice(9);
    if ("rpcdefh".includes(letter)) {
      states.set(name, [...(states.get(name) ?? []), letter]);
      const job = jobs.get(name);
      assert.ok(job, `${letter}${rest} has no record`);
      const { slot } = triesOf(value);
      if (job.key !== undefined && ("rc".includes(letter) || slot === true)) add(slots, job.key, 1);
      if (letter === "c") add(held, before, 1);
      if (letter === "p" && before !== "") parked.add(rest.slice(0, rest.indexOf("/")));
      if (letter === "p" && before === "")
        assert.ok(
          all.some((each) => each.value.startsWith(`${name} `)),
          `${name} waits for no job`,
        );
    }
    if (letter === "k" && !value.startsWith("0"))
      add(slotsTaken, rest, Number(value.split(" ")[0]));
    if (letter === "w") add(holds, rest, workerOf({ value })?.claims ?? NaN);
    if (letter === "m" && value.includes('"isCancelled":true')) continue;
    if (letter === "m" && value.includes('"above"') && !jobs.has(rest)) continue;
    if (letter === "i" && rest.startsWith("/")) {
      assert.ok(has(`d${value}${after.slice(9)}`), `${key} has no delayed job`);
      continue;
    }
    if (letter === "i" && value.length > 9)
      assert.ok(has(`i/${value.slice(9)}${rest}`), `${rest} is not in the index of rate waits`);
    if ("ilmxy".includes(letter)) assert.ok(jobs.has(rest), `${letter}${rest} has no job`);
    if (letter === "N") assert.ok(shared.includes(rest) && !jobs.has(rest), `${key} is left over`);
    if (letter === "J") assert.ok(jobs.has(rest) || shared.includes(rest), `${key} has no owner`);
    if (letter === "m") {
      const outcomes = all.filter((each) => each.key.startsWith(`${prefix}o${rest}/`));
      const pending = outcomes.filter((each) => each.value.includes('"state":"pending"'));
      assert.equal((JSON.parse(value) as { pending: number }).pending, pending.length, key);
    }
    if (letter === "b" && rest !== "")
      assert.ok(
        all.some((each) => each.key === `${prefix}w${after}`),
        `${key} has no worker`,
      );
    if (letter === "F") {
      const failed = [...jobs.values()].filter(
        ({ id, end }) => id === rest && end?.is === "failed",
      );
      assert.equal(Number.parseInt(value, 10), failed.length, key);
    }
    if (letter === "s") assert.ok(has(`v${name}`), `${key} has no ending`);
    if (letter === "u") {
      const [latest = "", earlier] = value.split(" ");
      assert.ok(jobs.has(earlier ?? latest) || has(`v${latest}`), `the id ${rest} has no job`);
    }
  }
  for (const name of jobs.keys())
    assert.equal(states.get(name)?.length, 1, `${name} is in ${String(states.get(name))}`);
  for (const [name, { payloadBytes }] of jobs)
    assert.equal(values.get(`J${name}`)?.length, payloadBytes, `the payload of ${name}`);
  const counter = all.find(({ key }) => key === `${prefix}nr`)?.value;
  const claims = [...held.values()].reduce((sum, count) => sum + count, 0);
  assert.equal(Number(counter ?? claims), claims, "the counter of claims");
  assert.deepEqual(slotsTaken, slots, "slots of ordering keys");
  checkTenants(values, isReviewed);
  for (const [worker, count] of holds)
    assert.equal(held.get(worker) ?? 0, count, "claims of a worker");
  for (const key of parked)
    assert.ok(
      slots.has(key) || has(`Zk${key}`) || has(`G${key}`),
      `${key} has parked jobs, but is neither taken, paused nor a gate`,
    );
  checkPausesAndGates(values);
}

function checkPausesAndGates(values: ReadonlyMap<string, Bytes>): void {
  const flagged = [...values].flatMap(([part, value]) => {
    if (part === "q" && value === "z") return "Zq";
    if (part.startsWith("g") && tenantOf(value).isPaused === 2) return `Zt${part.slice(1)}`;
    return part.startsWith("k") && Number(value.split(" ")[2]) >= 2 ? `Z${part}` : [];
  });
  const pauses = [...values.keys()].filter((part) => part.startsWith("Z"));
  // A deletion replaces the flag of the queue first.
  if (!/^\d/.test(values.get("q") ?? "")) assert.deepEqual(pauses.sort(), flagged.sort(), "pauses");
  const claims = [...values].filter(([part]) => part.startsWith("c"));
  for (const [part, value] of [...values].filter(([each]) => each.startsWith("G")))
    assert.equal(
      (JSON.parse(value) as { running: number }).running,
      claims.filter(([, claim]) => triesOf(claim).gate === part.slice(1)).length,
      `the claims at ${part}`,
    );
}

/** Reads the keys of the queue or saga `name` at one revision. */
export async function readQueue(
  q: OnCommitment,
  name: string,
  kind = "q",
): Promise<readonly Entry[]> {
  const { keyspace, prefix } = q.commitment;
  const [key, end] = [utf8(`${prefix}${kind}/${name}/`), utf8(`${prefix}${kind}/${name}0`)];
  const { kvs } = await keyspace.call({ kind: "range", key, end });
  return kvs.map((kv) => ({ key: kv.key.slice(prefix.length), value: kv.value }));
}

/** Reads the keys of the queue `name` and checks its invariants. See `checkTenants` for `isReviewed`. */
export async function checkQueue(q: OnCommitment, name: string, isReviewed = true): Promise<void> {
  checkInvariants(await readQueue(q, name), utf8(`q/${name}/`), isReviewed);
}
