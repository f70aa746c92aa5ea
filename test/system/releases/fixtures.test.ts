/** Opens the data directory of every frozen format. */
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { STORE_FORMAT } from "../../../src/contract/formats.ts";
import { descriptors } from "../../../src/mechanisms/descriptors.ts";
import { decodeMeta, UnknownFormat } from "../../../src/store/keyspace/snapshot/meta.ts";
import { SAMPLES } from "../../mechanisms/tables.ts";
import { checkStore, SIDE_BY_SIDE } from "./checks.ts";
import * as fixture from "./fixture.ts";

test("[UPG-4] every primitive has a sample", () => {
  const missing = descriptors.filter(({ name }) => SAMPLES[name] === undefined);
  assert.deepEqual(missing, [], "run: npm run lists");
});

test("[FMT-1] [UPG-7] a data directory or a snapshot from before format 1 is refused", async (t) => {
  const directory = fixture.temporaryDirectory();
  t.after(() => rmSync(directory, { recursive: true }));
  fixture.unpackData(1, directory);
  const path = join(directory, "identity.json");
  const identity = readFileSync(path, "utf8").replace('"format": 4', '"format": 3');
  writeFileSync(path, identity);
  await assert.rejects(fixture.openAt(directory, 0, assert.fail), /LAYOUT.*has format 3/);
  assert.equal(readFileSync(path, "utf8"), identity);
  assert.throws(() => decodeMeta(utf8('{"format":3}')), UnknownFormat);
});

describe("a data directory", SIDE_BY_SIDE, () => {
  for (const format of fixture.frozenFormats())
    test(
      `[UPG-4] [FMT-2] of format ${format} opens, and its work ends`,
      SIDE_BY_SIDE,
      async (t) => {
        const directory = fixture.temporaryDirectory();
        t.after(() => rmSync(directory, { recursive: true }));
        fixture.unpackData(format, directory);
        const warnings: string[] = [];
        const warn = (warning: string): number => warnings.push(warning);
        await using q = await fixture.openAt(directory, fixture.CHECKED_AT_MS, warn);
        const identity = readFileSync(join(directory, "identity.json"), "utf8");
        assert.equal((JSON.parse(identity) as { format: number }).format, STORE_FORMAT);
        await checkStore(t, q, format, warnings);
        for (const name of fixture.readRelease(format).samples)
          await SAMPLES[name]?.check(q.namespace(fixture.IN_SNAPSHOT), name);
      },
    );
});
