/** Tests that the cleanup of a backlog stays within etcd's 128 conditions per transaction. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import { sweepProcedure } from "../../../src/mechanisms/kit/records/sweep.ts";
import { connect, define } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { etcdMissing, startEtcd } from "./etcd-process.ts";

const OPTIONS = { skip: etcdMissing, timeout: 180_000 };

async function start(t: TestContext): Promise<string> {
  const server = await startEtcd();
  t.after(() => server.stop());
  return `etcd://${server.endpoint}`;
}

test("[OPT-23] compaction clears a backlog of several hundred segments", OPTIONS, async (t) => {
  await using q = await connect(await start(t));
  const options = { partitions: 1, key: (event: string) => event.charAt(0) };
  const topic = q.topic(define.topic<string>("prices", options));
  for (let at = 0; at < 300; at++) await topic.publish(`${at % 3} ${at}`.padEnd(5_000));
  const compacted = q.topic(
    define.topic<string>("prices", { ...options, retention: { latestPerKey: true } }),
  );
  await compacted.setPolicy({ retention: { latestPerKey: true } });
  const left: string[] = [];
  await until(
    async () => {
      left.length = 0;
      for await (const { payload } of compacted.read({ follow: false })) left.push(payload.trim());
      return left.length <= 3;
    },
    () => `${left.length} events are left`,
    60_000,
  );
  assert.deepEqual(left, ["0 297", "1 298", "2 299"]);
});

test(
  "[OPT-23] a sweep deletes its last page while many earlier entries remain",
  OPTIONS,
  async (t) => {
    await using q = await connect(await start(t));
    const { keyspace } = q.commitment;
    const fill = procedure(
      "test/entries/fill@1",
      (tx, part: string) => {
        for (let at = 0; at < 63; at++) tx.put(utf8(`e/${part}${at}`), utf8(""));
        tx.put(utf8("e/"), utf8("0 0 0"));
      },
      String,
    );
    for (const part of ["a", "c"]) await keyspace.run(fill, part);
    const sweep = sweepProcedure("test/entries/sweep@1", () => 0);
    await keyspace.run(sweep, { prefix: "e/", from: "e/b", kept: 0, leftMs: 0 });
    const { kvs } = await keyspace.call({ kind: "range", key: utf8("e/"), end: utf8("e0") });
    assert.equal(kvs.length, 1 + 63);
  },
);
