/** Tests the conversion of keys in memory. `system/releases` works with the result on each backend. */
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type Bytes, utf8 } from "../../src/base/bytes.ts";
import { readFrames } from "../../src/cli/move/frames.ts";
import type { KeyValue } from "../../src/contract/requests.ts";
import { jobRecord } from "../../src/mechanisms/aggregation/windows/layout.ts";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import type { OldStore } from "../../src/upgrade/change.ts";
import { upgradeKeys } from "../../src/upgrade/keys.ts";
import { KeyList, storeBehind } from "../../src/upgrade/stores.ts";
import * as fixture from "../system/releases/fixture.ts";

type Values = Readonly<Record<string, string>>;

async function keysOf(format: number): Promise<readonly KeyValue[]> {
  const directory = fixture.temporaryDirectory();
  const path = join(directory, "store.export");
  writeFileSync(path, fixture.readFile(format, "store.export"));
  const kvs: KeyValue[] = [];
  for await (const frame of readFrames(path)) if (frame.kind === "keys") kvs.push(...frame.kvs);
  rmSync(directory, { recursive: true });
  return kvs;
}

const valuesOf = (kvs: readonly KeyValue[]): Values =>
  Object.fromEntries(kvs.map(({ key, value }) => [key, value]));

async function upgraded(kvs: readonly KeyValue[]): Promise<readonly KeyValue[]> {
  const keys = new KeyList(kvs, 1, fixture.CHECKED_AT_MS);
  await upgradeKeys(keys);
  return keys.all();
}

async function upgradedValues(values: Values): Promise<Values> {
  const revisions = { createRevision: 1, modRevision: 1, version: 1, lease: 0n };
  const kvs = Object.entries(values).map(([key, value]) => ({ key, value, ...revisions }));
  return valuesOf(await upgraded(kvs as KeyValue[]));
}

function storeOf({ commitment: { keyspace } }: Quorate): OldStore {
  return storeBehind((request) => keyspace.call(request), Date.now());
}

async function putAll({ commitment: { keyspace } }: Quorate, values: Values): Promise<void> {
  for (const [key, value] of Object.entries(values))
    await keyspace.call({ kind: "put", key: key as Bytes, value: value as Bytes });
}

test("[UPG-6] an upgrade that stops after any commit and starts again has the same result", async () => {
  const before = await keysOf(1);
  const expected = await upgraded(before);
  assert.notDeepEqual(valuesOf(expected), valuesOf(before));
  for (let commits = 0, hasEnded = false; !hasEnded; commits++) {
    const keys = new KeyList(before, 1, fixture.CHECKED_AT_MS);
    let left = commits;
    const dying: OldStore = {
      nowMs: keys.nowMs,
      get: (key) => keys.get(key),
      range: (key, end, limit) => keys.range(key, end, limit),
      commit: (change) => (left-- > 0 ? keys.commit(change) : Promise.reject(new Error("killed"))),
    };
    hasEnded = await upgradeKeys(dying).then(
      () => true,
      () => false,
    );
    assert.deepEqual(await upgraded(keys.all()), expected, `stopped after ${commits} commits`);
  }
});

test("[UPG-6] several processes upgrade one store at once", async () => {
  await using q = await connect("memory:");
  const jobs = Array.from({ length: 200 }, (_, at) => `b${(36 + at).toString(36)}`);
  const job = '{"layout":1,"tenant":"ann","retry":[5,1,1],"keep":[0,0],"addedAt":1}';
  await putAll(q, {
    "q/mail/gann": "000000lfls",
    "q/mail/t000000lfls/ann": "1",
    ...Object.fromEntries(jobs.map((name) => [`q/mail/j${name}`, job])),
    ...Object.fromEntries(jobs.map((name) => [`q/mail/rann/dw${name}`, "0"])),
  });
  await Promise.all([1, 2, 3].map(() => upgradeKeys(storeOf(q))));
  assert.equal((await q.kv.get("q/mail/gann"))?.value, "1 1000000 1 0 0 0 200 0 0");
  assert.equal((await q.kv.range({ prefix: "q/mail/Ts" })).entries.length, 1);
  assert.equal((await q.queue("mail").claim()).jobs.length, 1);
});

for (const format of fixture.frozenFormats().filter((each) => each > 1))
  test(`[UPG-6] an upgrade changes nothing in data format ${format}`, async () => {
    const before = await keysOf(format);
    assert.deepEqual(valuesOf(await upgraded(before)), valuesOf(before));
  });

test("[UPG-6] a value that is no record of an earlier format stays as it is", async () => {
  const keys = ["q/a/a", "q/a/Cw/a1", "q/a/gann", "q/a/ja1", "q/a/kann", "q/a/vid", "l/a/t1/ann"];
  keys.push("o/a/", "o/a/key", "saga/a/V", "saga/a/w1", "schedule/a/state", "windows/a/job");
  keys.push("lock/a/policy/grant", "due/1/a", "q/flat", "ns/flat", "ns//q/a/gann");
  for (const value of ["", "text", "{", "null", "[]", '{"layout":2,"effect":"e"}', "\xff\xfe"]) {
    const values = Object.fromEntries(keys.map((key) => [key, value]));
    assert.deepEqual(await upgradedValues(values), values);
  }
});

test("[UPG-4] a windows job of format 1 that waits at a refused event is readable", async () => {
  const { key, value } =
    (await keysOf(1)).find((kv) => kv.key.endsWith("app/windows/windows/job")) ?? assert.fail();
  const refusal = '"refusal":{"partition":0,"position":1,"why":"no","since":5}';
  const values = await upgradedValues({ [key]: value.replace('"checkpoint":{', `$&${refusal},`) });
  const { run } = jobRecord.decode({ key, value: values[key] as Bytes });
  assert.equal(run?.checkpoint.refusal?.until, 3_600_005);
});

test("[UPG-4] the upgrade reaches nested namespaces, sweep markers and the grants of locks", async () => {
  const values = await upgradedValues({
    "ns/a/ns/b/o/payments/": "5 0 1",
    "ns/a/ns/b/o/payments/\xff": '{"layout":1,"effect":""}',
    "ns/c/dispatch/rides/j/": "5 0 1",
    "lock/door/policy/grant": '{"layout":1}',
  });
  assert.deepEqual(values, {
    "ns/a/ns/b/o/payments/": "5 0 4194304",
    "ns/c/dispatch/rides/j/": "5 0 4194304",
  });
});

test("[UPG-4] a schedule of format 1 still skips the times of its pause", async () => {
  await using q = await connect("memory:");
  const now = Date.now();
  const since = now - 10 * 3_600_000;
  const job = { payload: "report", retry: [5, 1, 1], keep: [0, 1] };
  const target = { queue: "reports", schedule: "hourly", job };
  const plan = {
    times: { everyMs: 3_600_000 },
    overlap: "allow",
    misfire: "all",
    attempts: 3,
    target,
  };
  const state = { layout: 1, plan, since, last: since, paused: true };
  await putAll(q, { "schedule/hourly/state": utf8(JSON.stringify(state)) });
  await upgradeKeys(storeOf(q));
  await q.schedule("hourly").resume();
  await q.schedule("hourly").runNow();
  const { jobs } = await q.queue("reports").claim({ limit: 20 });
  assert.deepEqual(
    jobs.map(({ payload, plannedAt }) => [payload, Number(plannedAt) > now - 60_000]),
    [["report", true]],
  );
});

test("[UPG-4] a delayed replacement of format 1 runs after its delay", async () => {
  await using q = await connect("memory:");
  await q.queue("mail").add("first", { id: "job" });
  const { jobs } = await q.queue("mail").claim();
  const job = { payload: "second", id: "job", tenant: "ann", retry: [5, 1, 1], keep: [0, 0] };
  await putAll(q, { "q/mail/vjob": JSON.stringify({ job, delayMs: 300 }) });
  await upgradeKeys(storeOf(q));
  await q.queue("mail").complete(jobs[0]?.claimId ?? "");
  assert.equal((await q.queue("mail").claim()).jobs[0]?.payload, "second");
});
