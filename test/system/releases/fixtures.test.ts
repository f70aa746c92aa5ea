/** Opens the data directory of every frozen format. */
import assert from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { STORE_FORMAT } from "../../../src/contract/formats.ts";
import { descriptors } from "../../../src/mechanisms/descriptors.ts";
import { SAMPLES } from "../../mechanisms/tables.ts";
import { checkStore, SIDE_BY_SIDE } from "./checks.ts";
import * as fixture from "./fixture.ts";

test("[UPG-4] every primitive has a sample", () => {
  const missing = descriptors.filter(({ name }) => SAMPLES[name] === undefined);
  assert.deepEqual(missing, [], "run: npm run lists");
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
