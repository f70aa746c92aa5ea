/**
 * Tests that the quota holds under load and that an operator can recover a full store with the CLI.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { QuorateError } from "../../src/base/errors.ts";
import type { StatusResponse } from "../../src/contract/requests.ts";
import { connect, type Quorate } from "../../src/sdk/index.ts";
import { startServer } from "../../src/server/index.ts";
import { Shell } from "../cli/shell.ts";

const QUOTA_BYTES = 1 << 20;
const CONNECTIONS = 8;
const WRITERS = 256;

describe("quota", { timeout: 240_000 }, () => {
  test(`[HEAD-QUOTA] [FULL-4] ${WRITERS} concurrent writers never exceed the quota, and the CLI can recover the full store`, async () => {
    const server = await startServer({ listen: "127.0.0.1:0", quotaBytes: QUOTA_BYTES });
    const connections = await Promise.all(
      Array.from({ length: CONNECTIONS }, (_, at) => connect(server.url, { service: `w${at}` })),
    );
    const keyspaceOf = (writer: number): (typeof connections)[0]["commitment"]["keyspace"] =>
      (connections[writer % CONNECTIONS] as (typeof connections)[0]).commitment.keyspace;
    const reader = keyspaceOf(0);
    const status = (): Promise<StatusResponse> => reader.call({ kind: "status" });

    // Start nearly full, so that all writers reach the quota at about the same time.
    const filler = utf8("f".repeat(QUOTA_BYTES * 0.7));
    await reader.call({ kind: "put", key: utf8("filler"), value: filler });
    let peak = 0;
    let samples = 0;
    const sample = (): void => {
      peak = Math.max(peak, server.driver.status().bytes);
      samples++;
    };
    const acknowledged = new Set<string>();
    const refusals: QuorateError[] = [];
    const writers = Array.from({ length: WRITERS }, async (_, writer) => {
      for (let number = 0; ; number++) {
        const key = `writer/${writer}/${number}`;
        const value = utf8("v".repeat(50 + ((writer * 31 + number * 17) % 400)));
        try {
          await keyspaceOf(writer).call({ kind: "put", key: utf8(key), value });
          acknowledged.add(key);
          sample();
        } catch (error) {
          assert.ok(QuorateError.is(error), String(error));
          refusals.push(error);
          sample();
          return;
        }
      }
    });
    await Promise.all(writers);

    assert.equal(refusals.length, WRITERS);
    for (const { code, outcome, object } of refusals)
      assert.deepEqual([code, outcome, object], ["QUOTA", "definite", "keyspace"]);
    const full = await status();
    peak = Math.max(peak, full.bytes);
    assert.ok(samples > WRITERS, `${samples} samples`);
    assert.ok(peak <= QUOTA_BYTES, `${peak} of ${QUOTA_BYTES} bytes`);
    assert.ok(
      peak > QUOTA_BYTES * 0.84,
      `${peak} of ${QUOTA_BYTES} bytes: usage never came near the quota`,
    );
    assert.deepEqual(full.alarms, ["NOSPACE"]);
    const range = { kind: "range", key: utf8("writer/"), end: utf8("writer0") } as const;
    const { kvs } = await reader.call({ ...range, keysOnly: true });
    assert.deepEqual(new Set(kvs.map((kv) => kv.key as string)), acknowledged);

    const shell = new Shell();
    try {
      shell.environment["QUORATE_URL"] = server.url;
      const run = async (line: string): Promise<number | null> => (await shell.run(line)).code;
      assert.equal(await run(`quorate put large ${"v".repeat(1_000)}`), 3);
      assert.equal((await shell.run("quorate alarm list")).stdout, "NOSPACE\n");
      const health = await fetch(`${server.url.replace("quorate", "http")}/health`);
      assert.equal(health.status, 200);
      assert.match(await health.text(), /ALARM NOSPACE/);
      assert.equal(await run("quorate del filler"), 0);
      assert.equal(await run("quorate put small 1"), 0);
      assert.equal(await run("quorate status"), 0);
    } finally {
      await shell.close();
    }
    assert.deepEqual((await status()).alarms, []);
    for (const each of connections) await each.close();
    await server.close();
  });

  test("[FULL-4] a full store accepts data after a restart with a larger quota", async (t) => {
    const dataDir = mkdtempSync(join(tmpdir(), "quorate-quota-"));
    t.after(() => rmSync(dataDir, { recursive: true, force: true }));
    const outcomes = [];
    for (const [at, quotaBytes] of [100_000, 100_000, 1_000_000].entries()) {
      const server = await startServer({ listen: "127.0.0.1:0", dataDir, quotaBytes });
      const q = await connect(server.url);
      const put = q.kv.put(`key${at}`, "v".repeat(84_000));
      const outcome = await put.then(
        ({ ok }) => ok,
        (error: QuorateError) => error.code,
      );
      outcomes.push([outcome, ...server.driver.status().alarms]);
      await q.close();
      await server.close();
    }
    assert.deepEqual(outcomes, [[true, "NOSPACE"], ["QUOTA", "NOSPACE"], [true]]);
  });

  test("[CLI-17] del deletes more keys than one transaction may change", async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    const [q, shell] = [await connect(server.url), new Shell()];
    t.after(async () => {
      await shell.close();
      await q.close();
      await server.close();
    });
    for (let page = 0; page < 101; page++) {
      const success = Array.from(
        { length: 100 },
        (_, at) => ({ kind: "put", key: utf8(`o/${page}/${at}`), value: utf8("") }) as const,
      );
      await q.commitment.keyspace.call({ kind: "txn", compare: [], success, failure: [] });
    }
    await q.kv.put("o0", "beside the prefix");
    shell.environment["QUORATE_URL"] = server.url;
    assert.match((await shell.run("quorate del o/ --prefix")).stdout, /^deleted 10100 at revision/);
    assert.equal(server.driver.status().keys, 1);
  });

  test("[REM-5] if the store is too full to register a new client, the client fails with QUOTA and does not retry", async () => {
    const server = await startServer({ listen: "127.0.0.1:0", quotaBytes: 2_048 });
    const connections: Quorate[] = [];
    const codes = new Set<string>();
    for (let at = 0; at < 12; at++) {
      const q = await connect(server.url, { service: `c${at}` });
      connections.push(q);
      const request = { kind: "deleteRange", key: utf8("none") } as const;
      await q.commitment.keyspace.call(request, { timeoutMs: 5_000 }).catch((error: unknown) => {
        assert.ok(QuorateError.is(error), String(error));
        codes.add(`${error.code} ${error.outcome}`);
      });
    }
    assert.deepEqual([...codes], ["QUOTA definite"]);
    for (const each of connections) await each.close();
    await server.close();
  });
});
