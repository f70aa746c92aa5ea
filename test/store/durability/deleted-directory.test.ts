/**
 * Tests a data directory that is deleted while in use, or whose disk fails. The store must stop and
 * release the directory for the next process.
 */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { connect, QuorateError } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { until } from "../../support/until.ts";

/** Creates a temporary directory and returns its path with a function that deletes it. */
function tempDirectory(): { readonly path: string; readonly remove: () => void } {
  const path = mkdtempSync(join(tmpdir(), "quorate-gone-"));
  const remove = (): void => {
    // Retry, because the store may create a file after `rmSync` has listed the directory.
    while (existsSync(path)) {
      try {
        rmSync(path, { recursive: true, force: true });
      } catch (error) {
        assert.equal((error as NodeJS.ErrnoException).code, "ENOTEMPTY");
      }
    }
  };
  return { path, remove };
}

const put = { kind: "put", key: "key" as Bytes, value: "x".repeat(1_000_000) as Bytes } as const;

function assertDiskError(error: unknown): boolean {
  assert.ok(QuorateError.is(error, "DISK"), String(error));
  assert.match(error.object, /quorate-gone-/);
  assert.match(error.failure.what, /ENOENT|EISDIR|deleted/);
  assert.notEqual(error.failure.remedy, "");
  return true;
}

/**
 * Prevents the named files from being created, by putting directories in their place. Returns a
 * function that removes those directories.
 */
function obstruct(
  path: string,
  nameOf: (digits: (length: number) => string) => string,
): () => void {
  const made: string[] = [];
  for (let at = 1; at < 100; at++) {
    const name = join(
      path,
      nameOf((length) => String(at).padStart(length, "0")),
    );
    if (existsSync(name)) continue;
    mkdirSync(name);
    made.push(name);
  }
  return () => made.forEach((name) => rmSync(name, { recursive: true, force: true }));
}

/** Waits long enough for Node to report an unhandled rejection, which would fail the test. */
async function waitForRejections(): Promise<void> {
  await new Promise((done) => setTimeout(done, 50));
}

test("[EXC-8] a lazy connection does not replace a deleted store with an empty one", async () => {
  const { path, remove } = tempDirectory();
  await using q = connect.lazy(`file:${path}`);
  const held = await q.lock("job").acquire();
  remove();
  await until(
    () => held.signal.aborted,
    () => "the lock is still held",
  );
  for (const _ of [1, 2]) await assert.rejects(q.counter("n").add(1), /deleted or replaced/);
  assert.equal(existsSync(path), false);
});

test("[EXC-8] a store whose directory is deleted loses its locks and does not disturb the next store (file:)", async () => {
  for (const isAll of [true, false]) {
    const { path, remove } = tempDirectory();
    const q = await connect(`file:${path}`);
    const held = await q.lock("job").acquire();
    if (isAll) remove();
    else
      for (const name of readdirSync(path))
        if (name.startsWith("serving")) rmSync(join(path, name));
    await until(
      () => held.signal.aborted,
      () => "the lock is still held",
    );
    if (isAll) await assert.rejects(q.lock("job").tryAcquire(), /deleted or replaced/);
    // The data files still exist, so the connection reopens the store.
    else await q.lock("other").run(() => {});
    const next = await connect(`file:${path}`);
    const lease = await next.lock("next").lease({ ttlMs: 3_600_000 });
    assert.ok(lease.ok && lease.token > held.token);
    await q.close();
    const beside = await connect(`file:${path}`);
    assert.equal(
      (await beside.lock("next").tryAcquire()).ok,
      false,
      "both connections must share one store",
    );
    await beside.close();
    await next.close();
    const last = await connect(`file:${path}`);
    assert.equal(
      (await last.lock("next").tryAcquire()).ok,
      false,
      "the lock must survive reopening",
    );
    await last.close();
    remove();
  }
});

test("[EXC-9] a failed write releases the directory, and all connections recover (file:)", async () => {
  const { path, remove } = tempDirectory();
  const first = await connect(`file:${path}`);
  const unblock = obstruct(path, (digits) => `log-${digits(10)}.seg.new`);
  await assert.rejects(async () => {
    for (;;) await first.commitment.keyspace.call(put);
  }, /DISK/);
  await assert.rejects(async () => {
    for (;;) await first.commitment.keyspace.call(put);
  }, /DISK/);
  unblock();
  assert.equal(await first.lock("job").run(() => "done"), "done");
  await first.close();
  const lazy = connect.lazy(`file:${path}`);
  await lazy.lock("job").run(() => {});
  const attached = await connect(`file:${path}`);
  await attached.lock("job").run(() => {});
  const end = obstruct(path, (digits) => `log-${digits(10)}.seg.new`);
  await assert.rejects(async () => {
    for (;;) await lazy.commitment.keyspace.call(put);
  }, /DISK/);
  end();
  assert.equal(await lazy.lock("job").run(() => "done"), "done");
  assert.equal(await attached.lock("job").run(() => "done"), "done");
  await attached.close();
  await lazy.close();
  remove();
});

test("[DRV-13] close() releases a deleted directory, and throws no error other than DISK (file:)", async () => {
  const { path, remove } = tempDirectory();
  const q = await connect(`file:${path}`);
  await q.commitment.keyspace.call(put);
  remove();
  await q.close().catch(assertDiskError);
  await waitForRejections();
  const again = await connect(`file:${path}`);
  await again.close();
  remove();
});

test("[DRV-13] after the directory is deleted, writes start to fail by the time the log needs a new file (file:)", async () => {
  const { path, remove } = tempDirectory();
  const q = await connect(`file:${path}`);
  const held = await q.lock("held").acquire();
  remove();
  const writeOn = async (): Promise<void> => {
    for (;;) await q.commitment.keyspace.call(put);
  };
  await assert.rejects(writeOn(), (error: unknown) => {
    assert.ok(QuorateError.is(error, "SHUTDOWN"), String(error));
    assert.match(error.message, /DISK.*(ENOENT|deleted)/s);
    return true;
  });
  await held.release().catch((error: unknown) => assert.ok(QuorateError.is(error), String(error)));
  await q.close().catch((error: unknown) => assert.ok(QuorateError.is(error), String(error)));
  await waitForRejections();
  const again = await connect(`file:${path}`);
  await again.close();
  remove();
});

test("[DRV-13] if a signal closes the connection and closing fails, the error is logged (file:)", async () => {
  const { path, remove } = tempDirectory();
  const warnings: string[] = [];
  const logger = { warn: (message: string) => void warnings.push(message) };
  // Without this handler, the signal would end the test process after the connection closes.
  process.once("SIGUSR2", () => {});
  const q = await connect(`file:${path}`, { closeOn: ["SIGUSR2"], logger });
  await q.commitment.keyspace.call(put);
  obstruct(path, (digits) => `snapshot-${digits(16)}.snap.new`);
  process.emit("SIGUSR2", "SIGUSR2");
  await assert.rejects(q.close(), assertDiskError);
  await waitForRejections();
  assert.ok(
    warnings.some((message) => message.includes("DISK")),
    JSON.stringify(warnings),
  );
  remove();
});

test("[DRV-13] a server that cannot write its final snapshot fails with DISK and releases its port", async () => {
  const { path, remove } = tempDirectory();
  const server = await startServer({ listen: "127.0.0.1:0", dataDir: path });
  const q = await connect(server.url);
  await q.commitment.keyspace.call(put);
  obstruct(path, (digits) => `snapshot-${digits(16)}.snap.new`);
  await assert.rejects(server.close(), assertDiskError);
  await q.close();
  const { host } = new URL(server.url);
  const next = await startServer({ listen: host });
  await next.close();
  await waitForRejections();
  remove();
});
