/**
 * Runs one workload on a large keyspace. A number after a colon is a count of keys.
 *
 * Workloads:
 * - `fill:N` writes N keys once. `fill:N:M` makes N writes that cycle through M keys.
 * - `spread:N` writes the keys in a scattered order.
 * - `hash`, `count` and `compact` hash, count and compact the keyspace.
 * - `pages` reads all keys at a past revision.
 * - `watch` watches all changes since the last compaction.
 * - `attach:N` attaches the keys to a lease, and `revoke` revokes that lease.
 * - `delete:N` deletes the keys page by page.
 */
import { after, type Bytes } from "../../src/base/bytes.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import type { KeyValue, RangeResponse } from "../../src/contract/requests.ts";
import { connect } from "../../src/sdk/index.ts";
import { END, keyOf, PREFIX, SMALL_VALUE } from "../large-keyspace.ts";
import { closedLoop, parseJob } from "./closed-loop.ts";

/** The number of keys that `fill` writes per transaction. */
const FILL_PAGE = 64;
/** The number of transactions that `fill` keeps in flight. */
const FILLERS = 16;
/** The number of keys per range read or deletion. A transaction may not change more than this. */
const PAGE = 10_000;
/**
 * The step between consecutive key numbers in a scattered write order. It is odd and far from any
 * power of two. If the key count is a power of ten, every key is visited before any repeats.
 */
const STRIDE = 617_441;
const LEASE = 0x6b657973n;
/** The slowest operations take seconds. */
const LONG_TIMEOUT = { timeoutMs: 120_000 };

const job = parseJob();
const [work = "", count = "", distinct = count] = job.work.split(":");
const keys = Number(count);

type Put = { readonly kind: "put"; readonly key: Bytes; readonly value: Bytes };

function put(number: number): Put {
  return { kind: "put", key: keyOf(number), value: SMALL_VALUE };
}

async function fill(keyspace: Keyspace, of: (number: number) => Put): Promise<number> {
  let next = 0;
  const filler = async (): Promise<void> => {
    while (next < keys) {
      const from = next;
      next = Math.min(keys, from + FILL_PAGE);
      const success = Array.from({ length: next - from }, (_, at) => of(from + at));
      await keyspace.call({ kind: "txn", compare: [], success, failure: [] });
    }
  };
  await Promise.all(Array.from({ length: FILLERS }, filler));
  return keys;
}

/** Reads every key at the previous revision, page by page. Returns the number of keys. */
async function readPages(keyspace: Keyspace): Promise<number> {
  const { revision } = await keyspace.call({ kind: "status" });
  let seen = 0;
  for (let key: Bytes | undefined = PREFIX; key !== undefined;) {
    const { kvs, more }: RangeResponse = await keyspace.call({
      ...{ kind: "range", key, end: END, limit: PAGE },
      ...{ keysOnly: true, revision: revision - 1 },
    });
    seen += kvs.length;
    key = more ? after((kvs.at(-1) as KeyValue).key) : undefined;
  }
  return seen;
}

async function watchAll(keyspace: Keyspace): Promise<number> {
  const { compactRevision } = await keyspace.call({ kind: "status" });
  const startRevision = compactRevision + 1;
  // Write a watched key, and stop watching when its event arrives. The store's newest revision
  // would not work as the end, because it may belong to a write outside the watched range.
  const { revision } = await keyspace.call(put(0));
  let seen = 0;
  for await (const batch of keyspace.watch({ key: PREFIX, end: END, startRevision })) {
    seen += batch.events.length;
    if (batch.revision >= revision) break;
  }
  return seen;
}

async function attach(keyspace: Keyspace): Promise<number> {
  await keyspace.call({ kind: "leaseGrant", id: LEASE, ttlMs: 600_000 });
  return fill(keyspace, (number) => ({ ...put(number), lease: LEASE }));
}

async function deleteAll(keyspace: Keyspace): Promise<number> {
  let deleted = 0;
  for (let from = 0; from < keys; from += PAGE) {
    const request = { kind: "deleteRange", key: keyOf(from), end: keyOf(from + PAGE) } as const;
    deleted += (await keyspace.call(request)).deleted;
  }
  return deleted;
}

async function compact(keyspace: Keyspace): Promise<number> {
  const { revision } = await keyspace.call({ kind: "status" });
  await keyspace.call({ kind: "compact", revision, physical: true }, LONG_TIMEOUT);
  return 1;
}

const WORKLOADS: Readonly<Record<string, (keyspace: Keyspace) => Promise<number>>> = {
  fill: (keyspace) => fill(keyspace, (number) => put(number % Number(distinct))),
  hash: async (keyspace) => {
    await keyspace.call({ kind: "hash" }, LONG_TIMEOUT);
    return 1;
  },
  count: async (keyspace) => {
    const request = { kind: "range", key: PREFIX, end: END, countOnly: true } as const;
    return (await keyspace.call(request, LONG_TIMEOUT)).count;
  },
  pages: readPages,
  watch: watchAll,
  compact,
  attach,
  revoke: async (keyspace) => {
    await keyspace.call({ kind: "leaseRevoke", id: LEASE }, LONG_TIMEOUT);
    return keys;
  },
  delete: deleteAll,
};

const q = await connect(`quorate://${job.host}:${job.port}`, { service: "bench" });
const { keyspace } = q.commitment;
// A waiting watch does not keep the process alive.
const alive = setInterval(() => {}, 1_000);
if (work === "spread") {
  let at = 0;
  await closedLoop(job, () => {
    at = (at + STRIDE) % keys;
    return keyspace.call(put(at));
  });
} else {
  const started = performance.now();
  const operations = (await WORKLOADS[work]?.(keyspace)) ?? 0;
  const tookMs = performance.now() - started;
  const perSecond = operations / (tookMs / 1_000);
  console.log(JSON.stringify({ operations, perSecond, p50Ms: null, p99Ms: null, tookMs }));
}
clearInterval(alive);
await q.close();
