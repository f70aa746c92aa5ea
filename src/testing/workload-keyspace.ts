/**
 * The keyspace actions of the built-in workload: writes, reads, transactions and leased keys. All
 * of them use one key range, which is recorded in the history and watched.
 *
 * Rules, in addition to the history checks:
 * - WL-1 A counter's value is at least the number of acknowledged increments. It exceeds that
 *   number by at most the number of indefinite increments.
 * - WL-2 No client sees the revision decrease.
 * - WL-3 A watch delivers each version of each counter once and in order, across reconnects and
 *   restarts. The watch is allowed to skip only compacted versions.
 */
import { utf8, type Bytes } from "../base/bytes.ts";
import { QuorateError } from "../base/errors.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { KeyValue } from "../contract/requests.ts";
import type { Quorate } from "../sdk/quorate.ts";
import type { Scope } from "./checker/history/history.ts";
import { pause } from "./sleep.ts";
import type { Incarnation, Process, World } from "./world.ts";

const COUNTERS = 3;
const KEYS = 5;
const COUNTER = "kept/counter/";
/** The watcher stops when it sees this key. */
const END = utf8("kept/zz-end");
/**
 * The key range whose operations are recorded in the history. It contains exactly the keys that
 * this module writes.
 */
export const RECORDED_SCOPE: Scope = { key: utf8("kept/"), end: utf8("kept0") };

/** The increments of one counter, as counted by the clients. */
interface Increments {
  acknowledged: number;
  /** Increments whose outcome is unknown. */
  indefinite: number;
}

/** Increments counters in the keyspace and tracks their expected values. */
export class Counters {
  readonly #known: readonly Increments[] = Array.from({ length: COUNTERS }, () => ({
    acknowledged: 0,
    indefinite: 0,
  }));

  /** Tries to increment a random counter with compare-and-swap. Returns the revision. */
  async count({ commitment: { keyspace } }: Quorate): Promise<number> {
    const at = below(COUNTERS);
    const known = this.#known[at] as Increments;
    const key = utf8(`${COUNTER}${at}`);
    const { kvs } = await keyspace.call({ kind: "range", key });
    const found = kvs[0];
    const value = utf8(String(Number(found?.value ?? 0) + 1));
    const target = { kind: "mod", value: found?.modRevision ?? 0 } as const;
    // Count the attempt before sending it, because the process may be killed during the call.
    known.indefinite++;
    try {
      const { succeeded, revision } = await keyspace.call({
        kind: "txn",
        compare: [{ key, result: "equal", target }],
        success: [{ kind: "put", key, value }],
        failure: [],
      });
      known.indefinite--;
      if (succeeded) known.acknowledged++;
      return revision;
    } catch (error) {
      if (QuorateError.is(error) && error.outcome === "definite") known.indefinite--;
      throw error;
    }
  }

  /** Checks that the final value of each counter is in the expected range. */
  async check(world: World): Promise<void> {
    const check = world.process("checker", async ({ q }) => {
      const { kvs } = await q.commitment.keyspace.call({ kind: "range", ...RECORDED_SCOPE });
      for (const [at, { acknowledged, indefinite }] of this.#known.entries()) {
        const found = Number(kvs.find(({ key }) => key === utf8(`${COUNTER}${at}`))?.value ?? 0);
        const range = `${acknowledged} to ${acknowledged + indefinite}`;
        world.expect(
          found >= acknowledged && found <= acknowledged + indefinite,
          `WL-1 counter ${at} is ${found}, expected ${range}`,
        );
      }
    });
    await check.done;
  }
}

/** Reads the whole recorded range and returns the revision. */
export async function read({ commitment: { keyspace } }: Quorate): Promise<number> {
  return (await keyspace.call({ kind: "range", ...RECORDED_SCOPE })).revision;
}

/** Runs a few random operations on shared keys. Returns the last revision. */
export async function edit({ commitment: { keyspace } }: Quorate): Promise<number> {
  let last = 0;
  for (let left = 1 + below(4); left > 0; left--) {
    last = await editOnce(keyspace);
    await pause(below(30));
  }
  return last;
}

async function editOnce(keyspace: Keyspace): Promise<number> {
  const key = utf8(`kept/key/${below(KEYS)}`);
  const put = { kind: "put", key, value: utf8(String(below(1e9))) } as const;
  switch (below(8)) {
    case 0:
      return (await keyspace.call({ kind: "deleteRange", key, prevKv: true })).revision;
    case 1:
      return (
        await keyspace.call({
          kind: "txn",
          compare: [{ key, result: "greater", target: { kind: "version", value: 0 } }],
          success: [
            { kind: "deleteRange", key },
            { ...put, key: utf8("kept/key/moved") },
          ],
          failure: [
            put,
            { kind: "range", key: RECORDED_SCOPE.key, end: RECORDED_SCOPE.end, limit: 2 },
          ],
        })
      ).revision;
    case 2:
    case 3:
      return (await keyspace.call({ kind: "range", key })).revision;
    default:
      return (await keyspace.call({ ...put, prevKv: true })).revision;
  }
}

/**
 * Writes a key that marks this client as present. Attaches the key to a lease and renews the lease
 * up to twice.
 */
export async function announcePresence({ q, name }: Incarnation): Promise<undefined> {
  const { keyspace } = q.commitment;
  const { id } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 1_500 });
  const key = utf8(`kept/here/${name}`);
  await keyspace.call({ kind: "put", key, value: utf8(name), lease: id });
  for (let left = below(3); left > 0; left--) {
    await pause(below(1_000));
    const { ttlMs } = await keyspace.call({ kind: "leaseKeepAlive", id });
    if (ttlMs <= 0) return;
  }
  // Revoke half of the leases and let the others expire.
  if (below(2) === 0) await keyspace.call({ kind: "leaseRevoke", id });
}

/**
 * Starts a process that watches the workload's keys until it sees the key `END`. After a restart,
 * the process resumes where it stopped.
 */
export function startWatcher(world: World): Process {
  const watcher = new Watcher(world);
  return world.process("watcher", async ({ q: { commitment } }) => {
    while (!watcher.isOver) {
      try {
        await watcher.follow(commitment.keyspace);
      } catch (error) {
        if (!QuorateError.is(error, "COMPACTED")) throw error;
        await watcher.skip(commitment.keyspace);
      }
    }
  });
}

class Watcher {
  readonly #world: World;
  #next = 1;
  readonly #versions = new Map<Bytes, number>();
  isOver = false;

  constructor(world: World) {
    this.#world = world;
  }

  async follow(keyspace: Keyspace): Promise<void> {
    const request = { ...RECORDED_SCOPE, startRevision: this.#next, progress: true };
    for await (const { revision, events } of keyspace.watch(request)) {
      for (const { kv } of events) {
        this.isOver ||= kv.key === END;
        if (kv.key.startsWith(utf8(COUNTER))) this.#count(kv);
      }
      this.#next = revision + 1;
      if (this.isOver) return;
    }
  }

  #count({ key, version }: KeyValue): void {
    const before = this.#versions.get(key) ?? 0;
    this.#world.expect(
      version === before + 1,
      `WL-3 the watch delivered version ${version} of ${key} after ${before}`,
    );
    this.#versions.set(key, version);
  }

  /** Reloads the current state after a compaction, so that the watch can continue from there. */
  async skip(keyspace: Keyspace): Promise<void> {
    const { kvs, revision } = await keyspace.call({ kind: "range", ...RECORDED_SCOPE });
    for (const { key, version } of kvs) this.#versions.set(key, version);
    this.isOver ||= kvs.some(({ key }) => key === END);
    this.#next = revision + 1;
  }
}

/** Starts a process that writes `END`. This must be the last write. */
export function writeEndKey(world: World): Process {
  return world.process("last", async ({ q }) => {
    await q.commitment.keyspace.call({ kind: "put", key: END, value: utf8("end") });
  });
}

/** Returns a random integer in [0, bound). */
function below(bound: number): number {
  return Math.floor(Math.random() * bound);
}
