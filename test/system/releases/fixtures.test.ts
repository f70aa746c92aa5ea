/** Checks this version against the fixtures of all releases, and against its own. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { SAMPLES } from "../../mechanisms/tables.ts";
import * as fixture from "./fixture.ts";
import { HOUR_MS } from "./samples.ts";

const current = fixture.currentRelease();
const released = fixture.releasedVersions();
const missing = (names: readonly string[], from: readonly string[]): readonly string[] =>
  names.filter((name) => !from.includes(name));

test("[UPG-4] the unreleased fixture has every primitive and procedure", () => {
  assert.deepEqual(missing(current.primitives, Object.keys(SAMPLES)), [], "run: npm run lists");
  assert.deepEqual(fixture.readRelease(fixture.UNRELEASED), current, "run: npm run fixtures");
});

for (const version of released.slice(-1))
  test(`[UPG-1] the server has the protocol and the procedures that clients of ${version} use`, () => {
    const { protocol, calls } = fixture.readRelease(version);
    assert.equal(current.protocol, protocol);
    assert.deepEqual(missing(calls, current.calls), []);
  });

for (const version of [...released, fixture.UNRELEASED])
  test(`[UPG-4] a data directory opens, fires its deadlines and keeps working (${version})`, async (t) => {
    const { primitives, deadlines } = fixture.readRelease(version);
    assert.deepEqual(missing(deadlines, current.deadlines), []);
    const directory = mkdtempSync(join(tmpdir(), "quorate-fixture-"));
    t.after(() => rmSync(directory, { recursive: true }));
    fixture.unpackData(version, directory);
    const warnings: string[] = [];
    const nowMs = fixture.WRITTEN_AT_MS + 2 * HOUR_MS;
    await using q = await fixture.openAt(directory, nowMs, (warning) => warnings.push(warning));
    for (const name of primitives)
      await t.test(name, { timeout: 60_000 }, async () => {
        for (const namespace of fixture.NAMESPACES)
          await (SAMPLES[name] ?? assert.fail("no sample")).check(q.namespace(namespace), name);
      });
    assert.deepEqual(warnings, []);
  });
