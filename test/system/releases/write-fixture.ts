/** `npm run fixtures`: writes the fixture of the current data format, unless it exists. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { DATA_FORMAT } from "../../../src/contract/formats.ts";
import { putPage } from "../../../src/mechanisms/convergence/document/procedures.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import type { Primitives } from "../../../src/sdk/quorate.ts";
import { SAMPLES } from "../../mechanisms/tables.ts";
import * as fixture from "./fixture.ts";
import type { Sample } from "./samples.ts";
import { connectTo, type Dumped, onEtcd, onPostgres, onRedis } from "./stores.ts";
import { writeTransactions } from "./transactions.ts";
import { DUE, WORK } from "./work.ts";

const DEADLINES = allProcedures.filter(({ isDeadline }) => isDeadline === true);
let areDeadlinesHeld = false;

/** A deadline that throws stays stored. So a fixture can have those that are due at once. */
function makeDeadlinesHoldable(): void {
  for (const procedure of DEADLINES) {
    const run = procedure.run.bind(procedure);
    const held: typeof run = (tx, args) => {
      if (areDeadlinesHeld) throw new Error("held for a fixture");
      return run(tx, args);
    };
    Object.assign(procedure, { run: held });
  }
}

async function writeAll(q: Primitives, samples: Readonly<Record<string, Sample>>): Promise<void> {
  for (const [name, { write }] of Object.entries(samples)) await write(q, name);
}

/** Writes the samples and the unfinished work, and leaves the deadlines held. */
async function fill(root: Primitives): Promise<void> {
  const q = root.namespace(fixture.NAMESPACE);
  areDeadlinesHeld = false;
  await writeAll(q, SAMPLES);
  await writeAll(q, WORK);
  // A process that dies during an upload leaves its first page.
  const page = {
    prefix: "doc/upload/",
    id: "0123456789abcdef",
    page: 0,
    base64: "AA==",
    isSnapshot: false,
  };
  await q.commitment.keyspace.run(putPage, page, { prefix: q.commitment.prefix });
  areDeadlinesHeld = true;
  await writeAll(q, DUE);
}

async function requireEveryDeadline(root: Primitives): Promise<void> {
  const { entries } = await root.kv.range({ prefix: "due/" }, { limit: 1_000 });
  const missing = DEADLINES.map(({ name }) => name).filter(
    (name) => !entries.some(({ value }) => value.includes(name)),
  );
  assert.deepEqual(missing, [], "add work that leaves these deadlines to work.ts");
}

async function writeDirectory(): Promise<void> {
  const directory = fixture.temporaryDirectory();
  const first = await fixture.openAt(directory, fixture.WRITTEN_AT_MS, assert.fail);
  await writeAll(first.namespace(fixture.IN_SNAPSHOT), SAMPLES);
  // Closing only the keyspace writes a snapshot and releases nothing.
  await first.commitment.keyspace.close();
  // This store stays open, so its files are those of a killed process.
  const second = await fixture.openAt(directory, fixture.WRITTEN_AT_MS, () => {});
  await fill(second);
  await requireEveryDeadline(second);
  fixture.packData(DATA_FORMAT, directory);
  await second.commitment.keyspace.close();
  rmSync(directory, { recursive: true });
}

/** Stores the file that `command` makes from a copy of the data directory. */
async function writeCopy(file: string, command: (path: string, data: string) => string[]) {
  const directory = fixture.temporaryDirectory();
  const data = join(directory, "data");
  const path = join(directory, file);
  fixture.unpackData(DATA_FORMAT, data);
  await fixture.quorateAt(fixture.WRITTEN_AT_MS, ...command(path, data));
  fixture.writeFile(DATA_FORMAT, file, readFileSync(path));
  rmSync(directory, { recursive: true });
}

async function writeDump(dumped: Dumped): Promise<void> {
  const store = await dumped.start();
  try {
    // The connection stays open, so the dump has its session. It loses its server after that.
    const q = await connectTo(store, () => {});
    await fill(q);
    if (dumped === onPostgres) {
      const commit = await writeTransactions(q.namespace(fixture.NAMESPACE), store.url);
      commit();
    }
    fixture.writeFile(DATA_FORMAT, dumped.file, await store.dump());
  } finally {
    await store.stop();
  }
}

const folder = fixture.folderOf(DATA_FORMAT);
assert.ok(
  !existsSync(folder),
  `${folder} is frozen. A change to a stored form raises DATA_FORMAT.`,
);
for (const { skip } of [onPostgres, onRedis, onEtcd]) assert.equal(skip, false);
makeDeadlinesHoldable();
await writeDirectory();
await writeCopy("backup.snap", (path, data) => ["snapshot", "save", path, "--data-dir", data]);
await writeCopy("store.export", (path, data) => ["export", path, "--url", `file:${data}`, "--yes"]);
for (const dumped of [onPostgres, onRedis, onEtcd]) await writeDump(dumped);
fixture.writeRelease(DATA_FORMAT, {
  commit: execFileSync("git", ["rev-parse", "--short=8", "HEAD"], { encoding: "utf8" }).trim(),
  samples: Object.keys(SAMPLES),
  work: [...Object.keys(WORK), ...Object.keys(DUE)],
});
process.exit(0);
