/** Tests the log and snapshot commands on data directories written by a real driver. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  cpSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { recordingTerminal } from "../../test/support/terminal.ts";
import { utf8 } from "../base/bytes.ts";
import { QuorateError } from "../base/errors.ts";
import type { Request, ResponseOf } from "../contract/requests.ts";
import { openDriver } from "../store/driver/driver.ts";
import type { Driver } from "../store/driver/api.ts";
import { hostClock } from "../host/clock.ts";
import { hostDisk } from "../host/disk.ts";
import { hostEntropy } from "../host/entropy.ts";
import { inspect } from "./commands/log.ts";
import type { Format } from "./output.ts";
import {
  inspectSnapshot,
  RESTORE_STEP,
  restoreSnapshot,
  saveSnapshot,
  writeAtomically,
} from "./snapshot-store.ts";

const SEGMENT_BYTES = 64 << 10;

interface LogDocument {
  readonly damaged: boolean;
  readonly segments: readonly {
    state: string;
    batches: number;
    at?: { byte: number; what: string };
  }[];
}

async function open(directory: string): Promise<Driver> {
  return await openDriver({
    disk: hostDisk(directory),
    clock: hostClock,
    entropy: hostEntropy,
    procedures: new Map(),
    label: `file:${directory}`,
    segmentBytes: SEGMENT_BYTES,
  });
}

async function call<R extends Request>(driver: Driver, request: R): Promise<ResponseOf[R["kind"]]> {
  return await new Promise((resolve, reject) => {
    driver.submit(request, undefined, (reply) => {
      if (reply.ok) resolve(reply.response as ResponseOf[R["kind"]]);
      else reject(new QuorateError(reply.failure));
    });
  });
}

/** Copies an open data directory without its socket, to simulate a crash. */
function copyOpenDirectory(source: string, target: string): void {
  cpSync(source, target, { recursive: true, filter: (path) => !lstatSync(path).isSocket() });
}

describe("data directory maintenance", () => {
  let root = "";
  const at = (name: string): string => join(root, name);
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "quorate-data-"));
  });
  afterEach(() => rmSync(root, { recursive: true }));

  async function populate(name: string): Promise<void> {
    const driver = await open(at(name));
    for (let n = 0; n < 5; n++) {
      await call(driver, { kind: "put", key: utf8(`k${n}`), value: utf8("v") });
    }
    // Simulate kill -9: the copy has log entries that are not in any snapshot.
    copyOpenDirectory(at(name), at("killed"));
    await driver.close();
  }

  async function printLog(name: string, format: Format): Promise<readonly [number, string]> {
    const terminal = recordingTerminal(format);
    return [await inspect({ terminal }, [at(name)]), terminal.printed.join("\n")];
  }

  async function inspectLog(name: string): Promise<{ code: number; document: LogDocument }> {
    const [code, printed] = await printLog(name, "json");
    return { code, document: JSON.parse(printed) as LogDocument };
  }

  function corruptSegment(name: string, change: (bytes: Buffer) => void): void {
    const segment = readdirSync(at(name)).find((each) => each.endsWith(".seg"));
    const path = join(at(name), segment ?? assert.fail("no segment was found"));
    const bytes = readFileSync(path);
    change(bytes);
    writeFileSync(path, bytes);
  }

  test("[CLI-12] `log inspect` counts the write batches in the log of a killed server", async () => {
    await populate("data");
    const { code, document } = await inspectLog("killed");
    assert.equal(code, 0);
    assert.equal(document.damaged, false);
    assert.equal(document.segments[0]?.state, "sound");
    assert.ok((document.segments[0]?.batches ?? 0) >= 5);
  });

  test("[CLI-12] log inspect reports the offset of corruption and changes nothing", async () => {
    await populate("data");
    corruptSegment("killed", (bytes) => bytes.writeUInt8(bytes.readUInt8(700) ^ 0x10, 700));
    const before = readdirSync(at("killed")).map((name) => readFileSync(join(at("killed"), name)));
    const { code, document } = await inspectLog("killed");
    assert.equal(code, 1);
    const found = document.segments[0]?.at;
    assert.deepEqual([found?.byte, document.segments[0]?.state], [512, "damaged"]);
    const [, text] = await printLog("killed", "table");
    assert.match(text, /damaged at byte 512: a sector whose checksum does not match/);
    const after = readdirSync(at("killed")).map((name) => readFileSync(join(at("killed"), name)));
    assert.deepEqual(after, before);
  });

  test("[CLI-12] `log inspect` does not report a partly written last batch as corruption", async () => {
    const driver = await open(at("data"));
    await call(driver, { kind: "put", key: utf8("long"), value: utf8("v".repeat(2000)) });
    copyOpenDirectory(at("data"), at("killed"));
    await driver.close();
    corruptSegment("killed", (bytes) => {
      let last = bytes.length - 512;
      while (bytes.subarray(last, last + 512).every((byte) => byte === 0)) last -= 512;
      bytes.fill(0, last, last + 512);
    });
    const { code, document } = await inspectLog("killed");
    assert.equal(code, 0);
    assert.equal(document.segments[0]?.state, "torn");
  });

  test("[CLI-12] a restored directory has every key, and its revision is 2^40 above the snapshot's", async () => {
    await populate("data");
    const saved = await saveSnapshot(at("killed"), at("all.snap"));
    assert.deepEqual([saved.keys, saved.revision], [5, 6]);
    assert.deepEqual(await inspectSnapshot(at("all.snap")), saved);
    const info = await restoreSnapshot(at("all.snap"), at("new"));
    assert.equal(info.revision, saved.revision + RESTORE_STEP);
    const driver = await open(at("new"));
    try {
      const range = await call(driver, { kind: "range", key: utf8("k"), end: utf8("l") });
      assert.deepEqual(
        range.kvs.map((kv) => kv.key),
        ["k0", "k1", "k2", "k3", "k4"],
      );
      const put = await call(driver, { kind: "put", key: utf8("k9"), value: utf8("v") });
      assert.equal(put.revision, saved.revision + RESTORE_STEP + 1);
      const past = call(driver, { kind: "range", key: utf8("k0"), revision: saved.revision });
      await assert.rejects(past, (error: unknown) => QuorateError.is(error, "COMPACTED"));
    } finally {
      await driver.close();
    }
  });

  test("[SEL-6] fencing tokens keep increasing after a restore, and do not exceed the current time in microseconds", async () => {
    await populate("data");
    const before = await open(at("data"));
    const last = before.status();
    await before.close();
    await saveSnapshot(at("data"), at("all.snap"));
    await restoreSnapshot(at("all.snap"), at("new"));
    const restored = await open(at("new"));
    const now = restored.status();
    await restored.close();
    const token = now.tokenBase + now.revision;
    assert.ok(token > last.tokenBase + last.revision);
    assert.ok(token <= Date.now() * 1_000, "the token must not be ahead of the clock");
  });

  test("[CLI-12] a snapshot is restored to the root of a new volume", async () => {
    await populate("data");
    const { keys } = await saveSnapshot(at("data"), at("all.snap"));
    mkdirSync(at("new/lost+found"), { recursive: true });
    await restoreSnapshot(at("all.snap"), at("new"));
    assert.equal((await saveSnapshot(at("new"), at("again.snap"))).keys, keys);
  });

  test("[CLI-12] a restored store has a new cluster id", async () => {
    await populate("data");
    await saveSnapshot(at("data"), at("all.snap"));
    await restoreSnapshot(at("all.snap"), at("new"));
    const identity = (name: string): { clusterId: string } =>
      JSON.parse(readFileSync(join(at(name), "identity.json"), "utf8")) as { clusterId: string };
    assert.notEqual(identity("new").clusterId, identity("data").clusterId);
  });

  test("[CLI-12] restore fails with DAMAGED and creates no directory if any snapshot byte is corrupt", async () => {
    await populate("data");
    await saveSnapshot(at("data"), at("all.snap"));
    const intact = readFileSync(at("all.snap"));
    for (let byte = 0; byte < intact.length; byte++) {
      const flipped = Buffer.from(intact);
      flipped.writeUInt8(flipped.readUInt8(byte) ^ 0x08, byte);
      writeFileSync(at("bad.snap"), flipped);
      await assert.rejects(
        restoreSnapshot(at("bad.snap"), at("new")),
        (error: unknown) => QuorateError.is(error, "DAMAGED"),
        `byte ${byte}`,
      );
    }
    assert.ok(!readdirSync(root).includes("new"));
  });

  test("[CLI-12] a restore that fails leaves nothing that starts, and can be repeated", async () => {
    const driver = await open(at("data"));
    for (let n = 0; n < 8; n++)
      await call(driver, { kind: "put", key: utf8(`k${n}`), value: utf8("v".repeat(1_000)) });
    await driver.close();
    await saveSnapshot(at("data"), at("all.snap"));
    const module = JSON.stringify(join(import.meta.dirname, "snapshot-store.js"));
    const program = `await (await import(${module})).restoreSnapshot("all.snap", "new")`;
    const node = [process.execPath, "--input-type=module", "-e", program];
    // The limit on the size of files stands for a full disk.
    const failed = spawnSync("sh", ["-c", 'ulimit -f 4; exec "$@"', "sh", ...node], { cwd: root });
    await assert.rejects(open(at("new")), {
      code: "DAMAGED",
      message: /restore that did not finish/,
    });
    assert.match(String(failed.stderr), /DISK .*was not restored: EFBIG/);
    await restoreSnapshot(at("all.snap"), at("new"));
    assert.equal((await saveSnapshot(at("new"), at("again.snap"))).keys, 8);
  });

  test("[CLI-12] snapshot commands never overwrite files, and refuse a directory that is in use", async () => {
    await populate("data");
    await saveSnapshot(at("data"), at("all.snap"));
    await assert.rejects(saveSnapshot(at("data"), at("all.snap")), /INVALID .*exists already/);
    await assert.rejects(restoreSnapshot(at("all.snap"), at("data")), /INVALID .*is not empty/);
    await assert.rejects(
      saveSnapshot(at("none"), at("other.snap")),
      /INVALID .*not a data directory/,
    );
    await assert.rejects(inspectSnapshot(at("none.snap")), /INVALID .*does not exist/);
    const driver = await open(at("data"));
    const refused = saveSnapshot(at("data"), at("other.snap"));
    await assert.rejects(refused, (error: unknown) => QuorateError.is(error, "DATA_DIR_IN_USE"));
    await driver.close();
  });
});

test("[CLI-36] a corrupt snapshot leaves no file", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(directory, { recursive: true }));
  await assert.rejects(
    writeAtomically(join(directory, "backup"), (write) => write(new Uint8Array(64).fill(7))),
    /DAMAGED/,
  );
  assert.deepEqual(readdirSync(directory), []);
});

test("[CLI-18] a snapshot that cannot be written fails with a definite error", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const full = (): Promise<void> => Promise.reject(new Error("no space left"));
  for (const file of [join(directory, "missing", "backup"), join(directory, "backup")])
    await assert.rejects(writeAtomically(file, full), { outcome: "definite" });
});
