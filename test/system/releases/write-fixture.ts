/** `npm run fixtures`: rewrites the fixture of the unreleased version. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SAMPLES } from "../../mechanisms/tables.ts";
import { connectTo, DUMPED } from "./dumps.ts";
import { NAMESPACES, openAt, writeDump, writeUnreleased, WRITTEN_AT_MS } from "./fixture.ts";

const directory = mkdtempSync(join(tmpdir(), "quorate-fixture-"));
for (const namespace of NAMESPACES) {
  const q = await openAt(directory, WRITTEN_AT_MS, assert.fail);
  for (const [name, { write }] of Object.entries(SAMPLES))
    await write(q.namespace(namespace), name);
  // Closing only the keyspace writes a snapshot and releases nothing. The last store stays open, so
  // its files are those of a killed process.
  if (namespace === "snapshot") await q.commitment.keyspace.close();
}
writeUnreleased(directory);
rmSync(directory, { recursive: true });

for (const dumped of DUMPED) {
  if (dumped.skip !== false) {
    console.error(`${dumped.file} is not rewritten: ${dumped.skip}`);
    continue;
  }
  const store = await dumped.start();
  // The connection stays open, so the dump has its session. It loses its server after that.
  const q = await connectTo(store, () => {});
  for (const [name, { write }] of Object.entries(SAMPLES)) await write(q.namespace("app"), name);
  writeDump(dumped.file, await store.dump());
  await store.stop();
}
process.exit(0);
