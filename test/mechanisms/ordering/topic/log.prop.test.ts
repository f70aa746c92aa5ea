/** Compares the log and its retention with a reference model: a list of all events ever published. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { text } from "../../../../src/base/bytes.ts";
import type { Tx } from "../../../../src/contract/procedure.ts";
import { endOfSegment, type Retention } from "../../../../src/mechanisms/ordering/topic/layout.ts";
import { readHead } from "../../../../src/mechanisms/ordering/topic/log.ts";
import { readSegments } from "../../../../src/mechanisms/ordering/topic/partition.ts";
import { publish } from "../../../../src/mechanisms/ordering/topic/procedures.ts";
import {
  decodeSegment,
  encodeEvent,
  encodeSegment,
  type StoredEvent,
  withTraceparent,
} from "../../../../src/mechanisms/ordering/topic/segment.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { fc } from "../../../support/properties.ts";
import { traceparentOf } from "./topics.ts";

const prefix = "t/a/";
/** After this time, the upkeep has caught up with everything that was due before. */
const SETTLE_MS = 20_000;

const retentions: fc.Arbitrary<Retention> = fc.oneof(
  fc.record(
    { ageMs: fc.integer({ min: 1, max: 90_000 }), sizeBytes: fc.constantFrom(50, 3_000, 200_000) },
    { requiredKeys: [] },
  ),
  fc.record({ keepDeletedMs: fc.constantFrom(0, 30_000) }),
);

const step = fc.oneof(
  fc.record({
    requests: fc.constantFrom(1, 2, 40),
    events: fc.array(
      fc.record({ key: fc.nat(5), length: fc.constantFrom(0, 1, 1, 30, 30, 5_000, 40_000) }),
      { minLength: 1, maxLength: 3 },
    ),
    hasNewKeys: fc.boolean(),
  }),
  fc.record({ tickMs: fc.constantFrom(1, 300, 5_000, 40_000) }),
  // Runs a single deadline, so that appends fall between the pages of the upkeep.
  fc.record({ fireOneAfterMs: fc.constantFrom(0, 5_000) }),
);

class Run {
  readonly store = new ProcedureStore();
  readonly all: StoredEvent[] = [];
  readonly #retention: Retention;

  constructor(retention: Retention) {
    this.#retention = retention;
  }

  publish(events: readonly { readonly key: string; readonly payload: unknown }[]): void {
    const traced = this.all.length % 3 === 0 ? {} : { traceparent: traceparentOf(this.all.length) };
    const lines = events
      .map(({ key, payload }) => withTraceparent(encodeEvent(key, payload), traced.traceparent))
      .join("");
    const topic = { prefix, retention: this.#retention };
    const { firsts } = this.store.run(publish, { topic, events: [{ lines }], spread: 0 });
    assert.deepEqual(firsts, [[0, this.all.length]]);
    for (const { key, payload } of events) {
      const [keyJson, payloadJson] = [JSON.stringify(key), JSON.stringify(payload)];
      this.all.push({
        position: this.all.length,
        timeMs: this.store.now,
        keyJson,
        payloadJson,
        ...traced,
      });
    }
  }

  /** Returns the positions of the stored events, after comparing each with the model. */
  stored(): number[] {
    const run = <T>(read: (tx: Tx) => T): T =>
      this.store.run({ name: "read", contention: () => "", run: read }, null);
    const positions: number[] = [];
    for (let from = 0, isAtEnd = false; !isAtEnd;)
      run((tx) => {
        const events: StoredEvent[] = [];
        let next = from;
        for (const kv of readSegments({ tx, prefix, partition: 0 }, from, 1_000_000)) {
          events.push(...decodeSegment(text(kv.value), next, endOfSegment(kv)));
          next = endOfSegment(kv);
        }
        for (const event of events) assert.deepEqual(event, this.all[event.position]);
        positions.push(...events.map(({ position }) => position));
        [isAtEnd, from] = [next === from, next];
      });
    const segments = [...this.store.kvs.values()].filter(({ key }) =>
      key.startsWith(`${prefix}s/`),
    );
    const head = run((tx) => readHead(tx, prefix, 0));
    assert.equal(
      head.bytes,
      segments.reduce((sum, { value }) => sum + value.length, 0),
    );
    assert.equal(head.next, this.all.length);
    return positions;
  }

  /** Returns the positions that the retention must keep at the time `now`. */
  kept(now: number): number[] {
    const { ageMs = Infinity, sizeBytes = Infinity, keepDeletedMs } = this.#retention;
    const { all } = this;
    if (keepDeletedMs !== undefined) {
      const latest = new Map(all.map((event) => [event.keyJson, event]));
      const isKept = (event: StoredEvent): boolean =>
        latest.get(event.keyJson) === event &&
        (event.payloadJson !== "null" ||
          event.timeMs + keepDeletedMs > now ||
          event === all.at(-1));
      return all.filter(isKept).map(({ position }) => position);
    }
    // At worst, each event is stored with a mark of its own.
    let bytes = 0;
    const tooMuch = all.findLastIndex(
      (event) =>
        (bytes += encodeSegment([event]).length) > sizeBytes || event.timeMs + ageMs <= now,
    );
    return all.slice(tooMuch + 1).map(({ position }) => position);
  }
}

test("[TOP-9] [TOP-10] [TOP-11] [MON-12] the log keeps what its retention says, unchanged, and soon nothing else", async () => {
  const property = fc.property(
    retentions,
    fc.array(step, { maxLength: 12 }),
    (retention, steps) => {
      const run = new Run(retention);
      const { store, all } = run;
      for (const each of steps) {
        if ("tickMs" in each) store.tick(each.tickMs);
        else if ("fireOneAfterMs" in each) {
          let fired = 0;
          store.now += each.fireOneAfterMs;
          store.fire(() => fired++ === 0);
        } else
          for (let request = 0; request < each.requests; request++)
            run.publish(
              each.events.map(({ key, length }) => ({
                key: each.hasNewKeys ? `${key}/${request}` : String(key),
                payload: length === 0 ? null : "x".repeat(length),
              })),
            );
        const stored = new Set(run.stored());
        assert.deepEqual(
          run.kept(store.now).filter((position) => !stored.has(position)),
          [],
        );
        if (retention.keepDeletedMs === undefined) continue;
        const newest = new Map(all.map(({ keyJson, position }) => [keyJson, position]));
        for (const position of stored)
          assert.ok(
            stored.has(newest.get(all[position]?.keyJson ?? "") ?? -1),
            "a key returns to an older value",
          );
      }
      const before = store.now;
      for (let ms = 0; ms < SETTLE_MS; ms += 1_000) store.tick(1_000);
      const stored = run.stored();
      if (retention.keepDeletedMs !== undefined) {
        const allowed = new Set(run.kept(before));
        return assert.deepEqual(
          stored.filter((position) => !allowed.has(position)),
          [],
        );
      }
      const events = all.slice(all.length - stored.length);
      assert.deepEqual(
        stored,
        events.map(({ position }) => position),
        "there is no gap",
      );
      assert.ok(encodeSegment(events).length <= (retention.sizeBytes ?? Infinity));
      assert.ok(events.every(({ timeMs }) => timeMs + (retention.ageMs ?? Infinity) > before));
    },
  );
  await fc.assert(property, { numRuns: 1_000_000 });
});
