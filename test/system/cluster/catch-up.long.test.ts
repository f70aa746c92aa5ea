/** A member of a small, full cluster catches up from a snapshot. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { b, put } from "../../store/keyspace/head-fixture.ts";
import { until } from "../../support/until.ts";
import { startSmallCluster } from "../hostile/small-cluster.ts";

/** These take as much heap as small keys that fill a quota of 64 MB, and are faster to write. */
const PAGES = 80;
const CALL = { timeoutMs: 60_000 };

test("[REP-28] a member of a full cluster catches up from a snapshot within its heap", async (t) => {
  const cluster = await startSmallCluster(["--election-ms", "5000", "--quota-bytes", "96m"]);
  t.after(() => cluster.close());
  const leader = await cluster.leader();
  const member = cluster.members.find((each) => each !== leader) ?? assert.fail();
  await using q = await connect(`quorate://${leader.client}`);
  const { keyspace } = q.commitment;
  const fill = async (letter: string): Promise<void> => {
    for (let page = 0; page < PAGES; page++) {
      const success = Array.from({ length: 100 }, (_, at) =>
        put(`${page}/${at}`, letter.repeat(10_000)),
      );
      await keyspace.call({ kind: "txn", compare: [], failure: [], success }, CALL);
    }
  };
  /** Returns false if the member has ended instead. */
  const catchesUp = async (): Promise<boolean> => {
    const { revision } = await keyspace.call({ kind: "range", key: b("k") }, CALL);
    const body = JSON.stringify({ key: "aw==", serializable: true, revision });
    const hasRevision = () =>
      fetch(`http://${member.client}/v3/kv/range`, { method: "POST", body }).then(
        ({ ok }) => ok,
        () => false,
      );
    await until(
      async () => member.hasEnded || (await hasRevision()),
      () => "the member",
      180_000,
    );
    return !member.hasEnded;
  };

  await fill("a");
  assert.ok(await catchesUp(), member.output);
  await member.kill();
  // The leader keeps 16 MiB of its log.
  for (let at = 0; at < 25; at++) await keyspace.call(put("k", "x".repeat(1 << 20)), CALL);
  await member.start();
  assert.ok(await catchesUp(), member.output);

  // Every key changes, so the old state and the new one have nothing in common.
  await member.kill();
  await fill("b");
  await member.start();
  assert.ok(await catchesUp(), member.output);
});
