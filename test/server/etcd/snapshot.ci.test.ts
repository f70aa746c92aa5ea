/**
 * Tests that Quorate can restore a snapshot that an etcd client saved with `Maintenance/Snapshot`.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { toArray, type Bytes } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { restoreSnapshot } from "../../../src/cli/snapshot-store.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import { MAINTENANCE } from "../../../src/wire/etcd/cluster.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { frame } from "../../../src/server/grpc/framing.ts";
import { etcdctl } from "../../backends/etcd/etcdctl.ts";
import { etcdctlMissing } from "../../backends/etcd/etcd-process.ts";
import { GrpcClient, RawClient } from "./grpc-client.ts";

const b = (text: string): Bytes => text as Bytes;
const HASH_BYTES = 32;

describe("Snapshot over gRPC", { timeout: 240_000 }, () => {
  let server: RunningServer;
  let client: GrpcClient;
  let endpoint: string;
  let directory: string;
  before(async () => {
    server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    endpoint = server.url.replace("quorate://", "");
    client = new GrpcClient(endpoint);
    directory = mkdtempSync(join(tmpdir(), "quorate-snapshot-"));
    await client.call(METHODS.leaseGrant, { id: 9n, ttl: 100 });
    await client.call(METHODS.put, { key: b("leased"), value: b("1"), lease: 9n });
    for (let at = 0; at < 40; at++)
      await client.call(METHODS.put, { key: b(`key/${at % 30}`), value: b("x".repeat(50_000)) });
  });
  after(async () => {
    client.close();
    await server.close();
    rmSync(directory, { recursive: true });
  });

  /** Downloads a snapshot. Returns its bytes and the `remainingBytes` of each message. */
  async function download(): Promise<{ readonly bytes: Buffer; readonly left: readonly number[] }> {
    const stream = client.openStream(MAINTENANCE.snapshot);
    stream.send({});
    stream.finish();
    const parts: Uint8Array[] = [];
    const left: number[] = [];
    do {
      const { blob, remainingBytes, header } = await stream.next();
      assert.ok((header?.revision ?? 0) > 0);
      parts.push(toArray(blob));
      left.push(remainingBytes);
    } while (left.at(-1) !== 0);
    assert.equal(await stream.end(), undefined);
    return { bytes: Buffer.concat(parts), left };
  }

  /** Restores `file`, starts a server on the result, and returns its keys and leases. */
  async function restoreAndRead(file: string): Promise<readonly unknown[]> {
    const dataDir = join(directory, `restored-${Math.floor(performance.now() * 1_000)}`);
    await restoreSnapshot(file, dataDir);
    const other = await startServer({ listen: "127.0.0.1:0", etcdApi: true, dataDir });
    const there = new GrpcClient(other.url.replace("quorate://", ""));
    const { kvs } = await there.call(METHODS.range, { key: b("\0"), rangeEnd: b("\0") });
    const { leases } = await there.call(METHODS.leaseLeases, {});
    there.close();
    await other.close();
    return [kvs, leases];
  }

  async function readCurrent(): Promise<readonly unknown[]> {
    const { kvs } = await client.call(METHODS.range, { key: b("\0"), rangeEnd: b("\0") });
    const { leases } = await client.call(METHODS.leaseLeases, {});
    return [kvs, leases];
  }

  test("[SNP-1] a snapshot ends with the SHA-256 of its content, as etcd clients expect", async () => {
    const { bytes, left } = await download();
    assert.equal(bytes.length % 512, HASH_BYTES);
    const hash = createHash("sha256").update(bytes.subarray(0, -HASH_BYTES)).digest();
    assert.deepEqual(bytes.subarray(-HASH_BYTES), hash);
    assert.deepEqual(
      [...left].toSorted((one, other) => other - one),
      left,
      "remainingBytes must never increase",
    );
  });

  test("[SNP-2] a restored snapshot has the original keys, versions and leases", async () => {
    const file = join(directory, "streamed.snap");
    writeFileSync(file, (await download()).bytes);
    assert.deepEqual(await restoreAndRead(file), await readCurrent());
  });

  test("[SNP-2] a file from `etcdctl snapshot save` can be restored", async (t) => {
    if (etcdctlMissing !== false) return t.skip(etcdctlMissing);
    const file = join(directory, "etcdctl.snap");
    const { code, stdout, stderr } = await etcdctl(endpoint, ["snapshot", "save", file]);
    assert.equal(code, 0, stderr);
    assert.match(stdout, /Snapshot saved/);
    assert.deepEqual(await restoreAndRead(file), await readCurrent());
  });

  test("[SNP-3] restore rejects a snapshot with a truncated hash, trailing data or corrupt padding", async () => {
    const { bytes } = await download();
    const assertRejected = async (what: string, content: Uint8Array): Promise<void> => {
      const file = join(directory, "wrong.snap");
      writeFileSync(file, content);
      await assert.rejects(
        restoreSnapshot(file, join(directory, "never")),
        (error) => QuorateError.is(error, "DAMAGED"),
        what,
      );
    };
    for (const cut of [1, 8, HASH_BYTES - 1, HASH_BYTES])
      await assertRejected(`truncated by ${cut} bytes`, bytes.subarray(0, -cut));
    await assertRejected("longer", Buffer.concat([bytes, Buffer.alloc(2_000)]));
    await assertRejected("twice", Buffer.concat([bytes, bytes]));
    const dirty = Buffer.from(bytes);
    dirty[bytes.length - HASH_BYTES - 1] = 1;
    await assertRejected("non-zero padding", dirty);
  });

  test("[SNP-4] an abandoned snapshot download does not block the next download", async () => {
    const raw = new RawClient(endpoint);
    const stream = raw.open(MAINTENANCE.snapshot.path);
    stream.on("error", () => {});
    stream.end(frame(MAINTENANCE.snapshot.request, {}));
    await once(stream, "response");
    await client.call(METHODS.put, { key: b("meanwhile"), value: b("1") });
    raw.close();
    assert.ok((await download()).bytes.length > 0);
  });
});
