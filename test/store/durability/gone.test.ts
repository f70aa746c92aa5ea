/** A data directory that is deleted while it is in use, or whose disk fails: what had it stops, and the next one can use it. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { connect, QuorateError } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { until } from "../../support/until.ts";

/** A directory and how to delete it. An unhandled rejection fails a test by itself. */
function directory(): { readonly path: string; readonly remove: () => void } {
  const path = mkdtempSync(join(tmpdir(), "quorate-gone-"));
  const remove = (): void => {
    // A file that is being made may come after the directory was listed.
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

function isDisk(error: unknown): boolean {
  assert.ok(QuorateError.is(error, "DISK"), String(error));
  assert.match(error.object, /quorate-gone-/);
  assert.match(error.failure.what, /ENOENT|EISDIR|deleted/);
  assert.notEqual(error.failure.remedy, "");
  return true;
}

/** Makes every write fail that needs a new file of these names; returns how to end that. */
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

/** Turns of the event loop in which a rejection that nobody handles would be reported. */
async function later(): Promise<void> {
  await new Promise((done) => setTimeout(done, 50));
}

test("[EXC-8] who had a deleted directory stops, loses what it held and leaves the next store alone (file:)", async () => {
  for (const isAll of [true, false]) {
    const { path, remove } = directory();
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
    // The store itself is still there: it is opened again.
    else await q.lock("other").run(() => {});
    const next = await connect(`file:${path}`);
    const lease = await next.lock("next").lease({ ttlMs: 3_600_000 });
    assert.ok(lease.ok && lease.token > held.token);
    await q.close();
    const beside = await connect(`file:${path}`);
    assert.equal((await beside.lock("next").tryAcquire()).ok, false, "it is the same store");
    await beside.close();
    await next.close();
    const last = await connect(`file:${path}`);
    assert.equal((await last.lock("next").tryAcquire()).ok, false, "it can be opened again");
    await last.close();
    remove();
  }
});

test("[EXC-9] after a failed write the directory is free: every connection and other processes go on (file:)", async () => {
  const { path, remove } = directory();
  const first = await connect(`file:${path}`);
  const room = obstruct(path, (digits) => `log-${digits(10)}.seg.new`);
  await assert.rejects(async () => {
    for (;;) await first.commitment.keyspace.call(put);
  }, /DISK/);
  await assert.rejects(async () => {
    for (;;) await first.commitment.keyspace.call(put);
  }, /DISK/);
  room();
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

test("[DRV-13] closing without a directory fails with DISK, unless that was noticed before, and gives it back (file:)", async () => {
  const { path, remove } = directory();
  const q = await connect(`file:${path}`);
  await q.commitment.keyspace.call(put);
  remove();
  await q.close().catch(isDisk);
  await later();
  const again = await connect(`file:${path}`);
  await again.close();
  remove();
});

test("[DRV-13] writes fail when the next segment is needed, and with them what is held (file:)", async () => {
  const { path, remove } = directory();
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
  await later();
  const again = await connect(`file:${path}`);
  await again.close();
  remove();
});

test("[DRV-13] a signal that closes the connection reports the failure to the logger (file:)", async () => {
  const { path, remove } = directory();
  const said: string[] = [];
  const logger = { warn: (message: string) => void said.push(message) };
  // Handled here: otherwise the signal would end this process after closing.
  process.once("SIGUSR2", () => {});
  const q = await connect(`file:${path}`, { closeOn: ["SIGUSR2"], logger });
  await q.commitment.keyspace.call(put);
  obstruct(path, (digits) => `snapshot-${digits(16)}.snap.new`);
  process.emit("SIGUSR2", "SIGUSR2");
  await assert.rejects(q.close(), isDisk);
  await later();
  assert.ok(
    said.some((message) => message.includes("DISK")),
    JSON.stringify(said),
  );
  remove();
});

test("[DRV-13] a server that cannot leave its snapshot ends with DISK and gives its port back (quorate://)", async () => {
  const { path, remove } = directory();
  const server = await startServer({ listen: "127.0.0.1:0", dataDir: path });
  const q = await connect(server.url);
  await q.commitment.keyspace.call(put);
  obstruct(path, (digits) => `snapshot-${digits(16)}.snap.new`);
  await assert.rejects(server.close(), isDisk);
  await q.close();
  const { host } = new URL(server.url);
  const next = await startServer({ listen: host });
  await next.close();
  await later();
  remove();
});
