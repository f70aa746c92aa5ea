/**
 * Compares the keyspace with the reference model. The test runs random commands, groups them into
 * log entries, and applies or rolls back the entries at random. Every reply, readable revision and
 * watch event must match. A failure prints its seed.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import type { Failure } from "../../../src/base/errors.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import type { WatchBatch, WatchEvent, WatchRequest } from "../../../src/contract/keyspace.ts";
import {
  OPEN_END,
  type Command,
  type RangeRequest,
  type RangeResponse,
} from "../../../src/contract/requests.ts";
import { Base } from "../../../src/store/keyspace/base.ts";
import type { Effects } from "../../../src/store/keyspace/effects.ts";
import { Head } from "../../../src/store/keyspace/head.ts";
import { runToCompletion } from "../../../src/contract/range.ts";
import { WatchHub } from "../../../src/store/keyspace/watch-hub.ts";
import { seeds } from "../../support/effort.ts";
import { ReferenceModel } from "../../support/reference-model.ts";
import { randomBounds, randomCommand, randomRange } from "./keyspace-generators.ts";

const MIN_TTL_MS = 1_000;
const SEQUENCES = 6_000;
const STEPS = 50;

/** A watch and the events that it has received. */
interface WatchState {
  readonly request: WatchRequest;
  next: number;
  events: WatchEvent[];
  upTo: number;
  ended: Failure | undefined;
}

interface Sealed {
  readonly index: number;
  readonly transactions: readonly Effects[];
  readonly model: ReferenceModel;
}

/** How often each outcome must occur, on average, in one random sequence of commands. */
const COVERAGE: readonly (readonly [string, number])[] = [
  ["put wrote", 3],
  ["deleteRange wrote", 0.5],
  ["txn wrote", 2],
  ["leaseGrant wrote", 0.5],
  ["leaseRevoke wrote", 0.15],
  ["compact wrote", 0.1],
  ["LEASE_NOT_FOUND", 0.5],
  ["DUPLICATE_KEY", 0.2],
  ["COMPACTED", 0.1],
  ["FUTURE_REVISION", 0.1],
  ["KEY_NOT_FOUND", 0.1],
  ["rollback", 0.5],
  ["watched", 2],
  ["keys read", 10],
];

/** Counts each case, so that the test fails if the generator produces only trivial cases. */
const tally = new Map<string, number>();
function count(what: string, by = 1): void {
  tally.set(what, (tally.get(what) ?? 0) + by);
}

class Pair {
  readonly random: Prng;
  readonly base = new Base();
  readonly hub = new WatchHub(this.base, () => undefined);
  readonly head: Head;
  readonly watches: WatchState[] = [];
  sealed: Sealed[] = [];
  /**
   * `atHead` models the state including uncommitted changes, and `committed` models the state
   * without them.
   */
  atHead = new ReferenceModel(MIN_TTL_MS);
  committed = this.atHead.clone();
  index = 0;

  constructor(seed: number) {
    this.random = prng(seed);
    this.head = new Head(this.base, {
      procedures: new Map(),
      quotaBytes: 1 << 30,
      minLeaseTtlMs: MIN_TTL_MS,
      leaseId: () => 77n,
    });
  }

  step(): void {
    const dice = this.random.below(40);
    if (dice < 27) this.command(randomCommand(this.random, this.atHead.revision));
    else if (dice < 31) this.seal();
    else if (dice < 35) this.apply();
    else if (dice < 36) this.rollback();
    else if (dice < 38) this.watch();
    else if (dice < 39) runToCompletion(this.base.compactWork());
    else this.query(randomRange(this.random, this.committed.revision));
  }

  command(command: Command): void {
    const expected = this.atHead.call(command);
    const { reply, wrote } = this.head.evaluate(command, undefined, this.index);
    count(expected.ok ? `${command.kind}${wrote ? " wrote" : ""}` : (expected.codes[0] ?? ""));
    if (expected.ok) assert.deepEqual(reply, expected);
    else {
      assert.ok(!reply.ok, `should have been refused with ${expected.codes.join()}`);
      assert.ok(
        expected.codes.includes(reply.failure.code),
        `${reply.failure.code} not in ${expected.codes.join()}`,
      );
      assert.equal(wrote, false);
    }
    assert.equal(this.head.revision, this.atHead.revision);
  }

  seal(): void {
    if (this.head.openCount === 0) return;
    const index = ++this.index;
    this.sealed.push({ index, transactions: this.head.seal(index), model: this.atHead.clone() });
  }

  apply(): void {
    const entry = this.sealed.shift();
    if (entry === undefined) return;
    const { index, transactions, model } = entry;
    this.base.apply({ index, term: 1, time: index, transactions }, index);
    this.head.committed(index);
    this.committed = model;
    this.deliver();
  }

  rollback(): void {
    if (this.head.overlayBytes > 0) count("rollback");
    this.head.rollback();
    this.sealed = [];
    this.index = this.base.appliedIndex;
    this.atHead = this.committed.clone();
  }

  query(request: RangeRequest): void {
    const expected = request.key === "" ? undefined : this.committed.range(request);
    if (expected === undefined) return;
    const work = this.base.range(request);
    if (expected.ok) count("keys read", (expected.response as RangeResponse).kvs.length);
    if (expected.ok)
      assert.deepEqual(
        runToCompletion(work as Generator<undefined, RangeResponse>),
        expected.response,
      );
    else assert.deepEqual([(work as Failure).code], expected.codes);
  }

  watch(): void {
    const { random } = this;
    const where = randomBounds(random);
    if (
      where.key === "" ||
      (where.end !== undefined && where.end !== OPEN_END && where.key >= where.end)
    )
      return;
    const oldest = Math.max(1, this.committed.compactRevision);
    const next = oldest + random.below(this.committed.revision + 3 - oldest);
    const request: WatchRequest = {
      ...where,
      startRevision: next,
      prevKv: random.chance(1, 2),
      without: random.chance(1, 6) ? random.pick(["put", "delete"] as const) : undefined,
    };
    const watched: WatchState = { request, next, events: [], upTo: 0, ended: undefined };
    this.watches.push(watched);
    this.hub.open(request, {
      started: () => undefined,
      batch: (batch) => take(watched, batch),
      ended: (failure) => (watched.ended = failure),
    });
    this.deliver();
  }

  /**
   * Delivers pending events. Each watch must get exactly the model's events, except for events that
   * were compacted before delivery.
   */
  deliver(): void {
    while (this.hub.deliver());
    for (const watched of this.watches) {
      if (watched.ended !== undefined) {
        assert.equal(watched.ended.code, "COMPACTED");
        assert.ok(
          watched.next < this.committed.compactRevision,
          "the watch ended although its next revision was not compacted",
        );
        continue;
      }
      count("watched", watched.events.length);
      assert.deepEqual(watched.events, this.committed.watchEvents(watched.request, watched.next));
      watched.next = Math.max(watched.next, this.committed.revision + 1);
      watched.events = [];
    }
    for (let at = this.watches.length - 1; at >= 0; at--) {
      if (this.watches[at]?.ended !== undefined) this.watches.splice(at, 1);
    }
  }

  /** Commits all entries, then compares every readable revision and every lease. */
  end(): void {
    this.seal();
    while (this.sealed.length > 0) this.apply();
    const everything = { kind: "range", key: "\0" as Bytes, end: OPEN_END } as const;
    for (
      let revision = Math.max(1, this.committed.compactRevision);
      revision <= this.committed.revision;
      revision++
    ) {
      this.query({ ...everything, revision });
    }
    this.query(everything);
    const ids = new Set(this.committed.leases.map((lease) => lease.id));
    assert.deepEqual(new Set(runToCompletion(this.base.leaseIds()).ids), ids);
    for (const { id, ttlMs } of this.committed.leases) {
      const lease = runToCompletion(this.base.leaseTimeToLive(id, true, this.index));
      assert.deepEqual([lease.grantedTtlMs, lease.keys], [ttlMs, this.committed.leaseKeys(id)]);
    }
    assert.equal(this.head.overlayBytes, 0, "nothing is left uncommitted");
  }
}

function take(watched: WatchState, batch: WatchBatch): boolean {
  assert.ok(batch.revision >= watched.upTo, "batch revisions must not decrease");
  const first = batch.events[0]?.kv.modRevision ?? Infinity;
  assert.ok(first > watched.upTo, "a revision must not span two batches");
  watched.upTo = batch.revision;
  watched.events.push(...batch.events);
  return true;
}

test("[KS-TWIN] the keyspace and its watches match the reference model under random commands and rollbacks", () => {
  let done = 0;
  for (const seed of seeds({ count: SEQUENCES, ms: 4_000 })) {
    done++;
    const pair = new Pair(seed);
    let step = 0;
    try {
      for (; step < STEPS; step++) pair.step();
      pair.end();
    } catch (error) {
      const found = error instanceof Error ? error.message : String(error);
      throw new Error(`QUORATE_SEED=${seed}, step ${step}: ${found}`, { cause: error });
    }
  }
  for (const [what, share] of COVERAGE) {
    assert.ok(
      (tally.get(what) ?? 0) >= share * done || done < 200,
      `${what}: ${tally.get(what)} times`,
    );
  }
});
