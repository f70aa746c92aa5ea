/** Tests that the notice of a round covers all its writes, and fits into a notification. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import type { Bytes } from "../../base/bytes.ts";
import type { Write } from "../executor/port.ts";
import { decodeNotice, summarize, type Notice } from "./notices.ts";

/** PostgreSQL refuses a payload of this size. */
const PAYLOAD_BYTES = 8_000;
/** The round commits at a later revision than it assumed, and one with many digits. */
const [SINCE, HEAD] = [10, 2 ** 52];

const anyBytes = fc.uint8Array({ maxLength: 12 }).map((codes) => String.fromCharCode(...codes));
const segment = fc.oneof(fc.constantFrom("a", "b", "", "\\134", '"$', "\xff".repeat(90)), anyBytes);
const key = fc.array(segment, { minLength: 1, maxLength: 4 }).map((all) => all.join("/") as Bytes);

function writeOf(name: Bytes, revision: number, isDeleted: boolean): Write {
  const kv = { key: name, value: name, createRevision: 1, modRevision: revision, version: 1 };
  return { key: name, revision, kv: isDeleted ? undefined : { ...kv, lease: 0n } };
}

/** Formats JSON as PostgreSQL does, with a space after each comma. */
function textOf(data: unknown): string {
  return Array.isArray(data) ? `[${data.map(textOf).join(", ")}]` : JSON.stringify(data);
}

/** Checks the notice of `writes`. Returns false if it does not say what changed. */
function checkNotice(writes: readonly Write[]): boolean {
  const [listed = null, spans = null] = summarize(writes, SINCE) ?? [];
  const payload = textOf([HEAD + 1, HEAD + writes.length, listed, spans]);
  assert.ok(Buffer.byteLength(payload) < PAYLOAD_BYTES);
  const noticed = decodeNotice(JSON.parse(payload) as Notice);
  if (noticed === undefined) return false;
  const unlisted = new Map(
    writes.map((write) => [
      `${write.revision - SINCE + HEAD} ${!write.kv} ${write.key}`,
      write.key,
    ]),
  );
  for (const each of noticed.keys)
    assert.ok(unlisted.delete(`${each.revision} ${each.isDeleted} ${each.key}`), "no such write");
  for (const name of unlisted.values())
    assert.ok(noticed.ranges.some(([low, high]) => low <= name && name <= high));
  return true;
}

test("[EXE-17] a notice lists each write or has it within a range, and fits into a notification", async () => {
  const writes = fc
    .array(fc.tuple(key, fc.boolean()), { maxLength: 60, size: "max" })
    .map((all) => all.map(([name, isDeleted], at) => writeOf(name, SINCE + 1 + at, isDeleted)));
  await fc.assert(
    fc.property(writes, (each) => void checkNotice(each)),
    { numRuns: 50 },
  );
});

test("[EXE-17] a notice says what changed however many keys there are, unless they are very long", () => {
  const writesTo = (count: number, name: (at: number) => string): Write[] =>
    Array.from({ length: count }, (_, at) => writeOf(name(at) as Bytes, SINCE + 1 + at, false));
  // These counts pass the size at which the keys no longer fit.
  for (let count = 300; count < 420; count += 7)
    assert.ok(checkNotice(writesTo(count, (at) => `q/${at}/k`)));
  assert.ok(!checkNotice(writesTo(1, () => "\xff".repeat(2_000))));
});
