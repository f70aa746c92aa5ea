/** Tests the checks of `doctor` with passing and failing inputs. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { freePort } from "../../../test/support/free-ports.ts";
import { quantile } from "./check.ts";
import { checkPort } from "./port-check.ts";
import { checkNodeVersion } from "./process-checks.ts";
import { filesystemProblem, checkFlushLatency, nearestExisting } from "./storage-checks.ts";

test("[CLI-7] the Node check fails for an old version and names the minimum version", () => {
  for (const old of ["v20.19.0", "v25.9.0"])
    assert.equal(checkNodeVersion(old).verdict, "fail", old);
  for (const fit of ["v26.0.0", "v27.1.0"]) assert.equal(checkNodeVersion(fit).verdict, "ok", fit);
  assert.match(checkNodeVersion("v18.0.0").remedy, /Node 26/);
});

test("[CLI-7] the filesystem check fails for tmpfs, and warns for NFS or a full disk", () => {
  assert.equal(filesystemProblem("tmpfs", 2 ** 40)?.verdict, "fail");
  assert.equal(filesystemProblem("nfs", 2 ** 40)?.verdict, "warn");
  assert.equal(filesystemProblem("ext4", 1000)?.verdict, "warn");
  assert.equal(filesystemProblem("ext4", 2 ** 40), undefined);
});

test("[CLI-7] the flush check leaves no files behind", async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-doctor-"));
  try {
    assert.equal(nearestExisting(join(directory, "not", "there")), directory);
    const check = await checkFlushLatency(directory);
    assert.match(check.found, /p50 [\d.]+ ms, p99 [\d.]+ ms/);
    assert.deepEqual(readdirSync(directory), []);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("[CLI-7] the flush check fails with a remedy if the directory is not writable", async () => {
  const check = await checkFlushLatency("/proc");
  assert.equal(check.verdict, "fail");
  assert.match(check.remedy, /--data-dir/);
});

test("[CLI-7] the port check warns if the port is in use, and releases a free port after testing it", async () => {
  const server = createServer((socket) => socket.destroy());
  const port = await freePort();
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  const listen = `127.0.0.1:${port}`;
  const taken = await checkPort(listen);
  assert.equal(taken.verdict, "warn");
  assert.match(taken.remedy, /--listen/);
  await new Promise((resolve) => server.close(resolve));
  assert.equal((await checkPort(listen)).verdict, "ok");
  assert.equal((await checkPort(listen)).verdict, "ok");
  assert.equal((await checkPort("203.0.113.1:2379")).verdict, "fail");
});

test("[CLI-7] quantile handles unsorted and empty samples", () => {
  assert.equal(quantile([3, 1, 2], 0.5), 2);
  assert.equal(quantile([3, 1, 2], 0.99), 3);
  assert.equal(quantile([], 0.5), 0);
});
