/** Tests the reads that cannot be split into pages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { b, put } from "../../store/keyspace/head-fixture.ts";
import { postgresMissing, startPostgres } from "./postgres-process.ts";

test(
  "[HTB-15] sorted ranges and transactions load a bounded number of bytes",
  { skip: postgresMissing },
  async (t) => {
    const server = await startPostgres();
    t.after(() => server.stop());
    await using q = await connect(server.url);
    const { keyspace } = q.commitment;
    for (const key of ["k1", "k2", "k3"]) await keyspace.call(put(key, "x".repeat(2_000)));
    const range = { kind: "range", key: b("k"), end: b("l"), bytesMax: 1_000 } as const;
    const sorted = { ...range, sort: { target: "value", order: "descend" } } as const;
    const txn = { kind: "txn", compare: [], failure: [] } as const;
    for (const [request, outcome] of [
      [sorted, "definite"],
      [{ ...txn, success: [range] }, "definite"],
      [{ ...txn, success: [range, put("w", "")] }, "indefinite"],
    ] as const)
      await assert.rejects(keyspace.call(request), { code: "TOO_LARGE", outcome });
    assert.equal((await keyspace.call({ ...sorted, bytesMax: 7_000 })).kvs.length, 3);
  },
);
