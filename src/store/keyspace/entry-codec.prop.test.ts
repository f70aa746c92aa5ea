/** Tests that log entries round-trip and that corrupt entries are rejected. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../test/support/properties.ts";
import { fromArray, utf8 } from "../../base/bytes.ts";
import { ByteWriter, Malformed } from "../../base/codec.ts";
import { failure } from "../../base/errors.ts";
import type { Reply } from "../../contract/requests.ts";
import type { Change, Entry, MetaChange } from "./effects.ts";
import { decodeEntry, encodeEntry, loggedTime } from "./entry-codec.ts";

const plainObjects = { noNullPrototype: true };
const bytes = fc.uint8Array({ maxLength: 60 }).map((array) => fromArray(array));
const id = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
const count = fc.maxSafeNat();
const only = <T extends string>(kind: T): fc.Arbitrary<T> => fc.constant(kind);

const change: fc.Arbitrary<Change> = fc.oneof(
  fc.record(
    { kind: only("put"), key: bytes, value: bytes, lease: fc.oneof(fc.constant(0n), id) },
    plainObjects,
  ),
  fc.record({ kind: only("delete"), key: bytes }, plainObjects),
);
const kv = fc.record(
  {
    key: bytes,
    value: bytes,
    createRevision: count,
    modRevision: count,
    version: count,
    lease: id,
  },
  plainObjects,
);
const refused = failure("INVALID", {
  object: "lease 1",
  what: "is unknown",
  remedy: "Grant it.",
  details: { at: 1 },
});
const replied = fc.oneof(
  fc.record(
    { request: only("put"), response: fc.record({ revision: count, prevKv: kv }, plainObjects) },
    plainObjects,
  ),
  fc.record(
    {
      request: only("run"),
      response: fc.record({ revision: count, result: fc.json().map(utf8) }, plainObjects),
    },
    plainObjects,
  ),
  fc.record(
    {
      request: only("leaseGrant"),
      response: fc.record({ revision: count, id, ttlMs: count }, plainObjects),
    },
    plainObjects,
  ),
  fc.constant({ request: "leaseRevoke" as const, failure: refused }),
);
const name = fc.string({ unit: "grapheme" });
const permission = fc.oneof(
  fc.record({ access: fc.constantFrom("read", "write", "readwrite"), key: bytes }, plainObjects),
  fc.record({ access: only("read"), key: bytes, end: bytes }, plainObjects),
);
const meta: fc.Arbitrary<MetaChange> = fc.oneof(
  fc.record({ kind: only("callerOwned"), id, owner: name }, plainObjects),
  fc.record({ kind: only("tokensBegun"), base: count }, plainObjects),
  fc.record({ kind: only("authSet"), enabled: fc.boolean(), revision: count }, plainObjects),
  fc.record({ kind: fc.constantFrom("userGone", "roleGone"), name }, plainObjects),
  fc.record(
    {
      kind: only("userSet"),
      user: fc.oneof(
        fc.record({ name, roles: fc.array(name), since: count }, plainObjects),
        fc.record({ name, password: name, roles: fc.array(name), since: count }, plainObjects),
      ),
    },
    plainObjects,
  ),
  fc.record(
    {
      kind: only("roleSet"),
      role: fc.record({ name, permissions: fc.array(permission) }, plainObjects),
    },
    plainObjects,
  ),
  fc.record({ kind: only("leaseGranted"), id, ttlMs: count }, plainObjects),
  fc.record(
    { kind: fc.constantFrom("leaseRevoked", "leaseFenced", "callerOpened", "callerClosed"), id },
    plainObjects,
  ),
  fc.record({ kind: only("repliesTrimmed"), id, through: count }, plainObjects),
  fc.record({ kind: fc.constantFrom("compacted", "restored"), revision: count }, plainObjects),
  fc.record(
    {
      kind: only("alarmed"),
      alarm: fc.constantFrom("NOSPACE", "CORRUPT", "CLOCK"),
      on: fc.boolean(),
    },
    plainObjects,
  ),
  fc
    .tuple(id, count, count, replied)
    .map(([caller, sequence, firstUnacked, outcome]): MetaChange => {
      const reply: Reply =
        "failure" in outcome
          ? { ok: false, failure: outcome.failure }
          : { ok: true, response: outcome.response };
      return {
        kind: "replied",
        id: caller,
        sequence,
        firstUnacked,
        request: outcome.request,
        reply,
      };
    }),
);
const entry: fc.Arbitrary<Entry> = fc.record(
  {
    index: count,
    term: count,
    time: fc.double({ min: 0, max: 2e12, noNaN: true }).map(loggedTime),
    transactions: fc.array(
      fc.record({ revision: count, changes: fc.array(change), meta: fc.array(meta) }, plainObjects),
    ),
  },
  plainObjects,
);

function encode(value: Entry): Uint8Array {
  const writer = new ByteWriter();
  encodeEntry(writer, value);
  return writer.take();
}

test("[ENTRY-1] an entry round-trips, including its exact time", async () => {
  await fc.assert(
    fc.property(entry, (value) => {
      const { time, transactions } = value;
      assert.deepEqual(decodeEntry(encode(value)), { time, transactions });
    }),
    { numRuns: 400 },
  );
});

test("[ENTRY-2] a truncated entry and an entry with trailing bytes are malformed", async () => {
  await fc.assert(
    fc.property(entry, fc.nat(), (value, cut) => {
      const array = encode(value);
      assert.throws(() => decodeEntry(array, 0, cut % array.length), Malformed);
      assert.throws(() => decodeEntry(Uint8Array.of(...array, 0)), Malformed);
    }),
  );
});

test("[ENTRY-3] decoding corrupt bytes throws no error other than Malformed", async () => {
  await fc.assert(
    fc.property(
      entry,
      fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 4 }),
      (value, flips) => {
        const array = encode(value);
        for (const [at, byte] of flips) array[at % array.length] = byte;
        try {
          decodeEntry(array);
        } catch (error) {
          assert.ok(error instanceof Malformed, String(error));
        }
      },
    ),
    { numRuns: 2_000 },
  );
});

test("[ENTRY-4] loggedTime preserves order and never rounds up", async () => {
  await fc.assert(
    fc.property(
      fc.double({ min: 0, max: 2e12, noNaN: true }),
      fc.double({ min: 0, max: 10, noNaN: true }),
      (time, later) => {
        assert.ok(loggedTime(time) <= time && time - loggedTime(time) < 0.002);
        assert.ok(loggedTime(time) <= loggedTime(time + later));
      },
    ),
  );
});
