/**
 * Tests that fencing tokens keep increasing across a restore. New tokens must also exceed those
 * issued between the snapshot and the restore.
 */
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { QuorateError } from "../../../src/base/errors.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { RESTORE_STEP } from "../../../src/cli/snapshot-store.ts";
import { connect, guard } from "../../../src/sdk/index.ts";
import { Shell } from "../../cli/shell.ts";

describe("restore", { timeout: 240_000 }, () => {
  let shell = new Shell();
  beforeEach(() => {
    shell = new Shell();
  });
  afterEach(() => shell.close());

  /** Acquires a lock with the CLI and returns its token. */
  async function tokenByCommand(): Promise<number> {
    const { stdout, stderr } = await shell.run("quorate lock job -- sh -c 'echo $QUORATE_TOKEN'");
    assert.match(stdout, /^\d+\n$/, stderr);
    return Number(stdout);
  }

  /** Returns the tokens of a lock, an election and a lease acquired with the SDK. */
  async function tokensByProgram(): Promise<readonly number[]> {
    const q = await connect(shell.environment["QUORATE_URL"]);
    const held = await q.lock("job").acquire();
    const led = await q.election("chief").campaign();
    await held.release();
    const lease = await q.lock("job").lease({ ttlMs: 60_000 });
    assert.ok(lease.ok);
    const tokens = [held.token, led.token, lease.token];
    await q.lock("job").releaseLease(lease.id);
    await q.close();
    return tokens;
  }

  test("[CLI-12] [SEL-6] a token issued after a restore is greater than every earlier token", async () => {
    const first = await shell.serve("--data-dir ./data");
    const given = [await tokenByCommand(), ...(await tokensByProgram())];
    first.signal("SIGTERM");
    await first.ended;
    assert.equal((await shell.run("quorate snapshot save all.snap --data-dir ./data")).code, 0);

    // Issue more tokens, which the snapshot does not contain.
    const second = await shell.serve("--data-dir ./data");
    for (let round = 0; round < 5; round++) given.push(await tokenByCommand());
    given.push(...(await tokensByProgram()));
    const resource = guard("the resource");
    resource.admit(Math.max(...given), "the last holder before the restore");
    second.signal("SIGKILL");
    await second.ended;

    assert.equal((await shell.run("quorate snapshot restore all.snap --data-dir ./new")).code, 0);
    const third = await shell.serve("--data-dir ./new");
    const after = [await tokenByCommand(), ...(await tokensByProgram())];
    assert.ok(
      Math.min(...after) > Math.max(...given),
      `${Math.min(...after)} after ${Math.max(...given)}`,
    );
    assert.ok(after.every(Number.isSafeInteger));
    resource.admit(after[0] as number, "the first holder after it");
    // A watch from a revision before the restore fails with COMPACTED.
    const q = await connect(shell.environment["QUORATE_URL"]);
    const old = q.commitment.keyspace.watch({
      key: utf8("job"),
      startRevision: RESTORE_STEP,
    });
    await assert.rejects(
      async () => {
        for await (const _ of old);
      },
      (error: unknown) => QuorateError.is(error, "COMPACTED"),
    );
    await q.close();
    third.signal("SIGTERM");
    await third.ended;

    // A second restore raises the tokens again.
    await shell.run("quorate snapshot save again.snap --data-dir ./new");
    await shell.run("quorate snapshot restore again.snap --data-dir ./newer");
    await shell.serve("--data-dir ./newer");
    assert.ok((await tokenByCommand()) > Math.max(...after));
  });
});
