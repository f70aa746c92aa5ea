/**
 * The pairs of implementations that `npm run bench -- structures` compares. The competing npm
 * packages are imported on demand.
 */
import {
  ddSketch,
  hashRing,
  jumpHash,
  rendezvousHash,
  ulid,
  uuidv7,
  policy,
  bloomFilter,
  type Placement,
} from "../src/sdk/structures/index.ts";

export type Operation = (key: string, index: number) => unknown;

interface Pair {
  readonly name: string;
  readonly peerName: string;
  /**
   * Returns the operations to time: first Quorate's, then the competing package's.
   */
  create(): Promise<Operation[]>;
}

export const KEYS = 200_000;
const NODES = Array.from({ length: 100 }, (_, at) => `10.0.0.${at}:6379`);

const pair = (name: string, peerName: string, create: Pair["create"]): Pair => ({
  name,
  peerName,
  create,
});
/** Reads a character of the result, so that the cost of flattening the string is measured too. */
const withFlattening =
  (next: () => string): Operation =>
  () =>
    next().charCodeAt(20);

function placement(name: string, create: (nodes: string[]) => Pick<Placement, "get">): Pair {
  return pair(`${name}, 100 nodes`, "hashring", async () => {
    const [ours, peer] = [create(NODES), new (await import("hashring")).default(NODES)];
    return [(key) => ours.get(key), (key) => peer.get(key)];
  });
}

function policies(
  name: string,
  work: (attempt: { signal: AbortSignal }) => Promise<unknown>,
): Pair {
  return pair(
    `policy with timeout, retry, breaker and bulkhead, ${name}`,
    "cockatiel",
    async () => {
      const c = await import("cockatiel");
      const ours = policy({
        idempotent: true,
        retry: {},
        breaker: {},
        bulkhead: { concurrency: 10 },
      });
      const peer = c.wrap(
        c.timeout(10_000, { strategy: c.TimeoutStrategy.Aggressive, abortOnReturn: false }),
        c.retry(c.handleAll, { maxAttempts: 2, backoff: new c.ExponentialBackoff() }),
        c.circuitBreaker(c.handleAll, {
          halfOpenAfter: 10_000,
          breaker: new c.CountBreaker({ threshold: 0.5, size: 20 }),
        }),
        c.bulkhead(10, 10),
      );
      return [() => ours.run(work), () => peer.execute(work)];
    },
  );
}

export const PAIRS: readonly Pair[] = [
  placement("hashRing", hashRing),
  placement("rendezvousHash", rendezvousHash),
  placement("jumpHash", (nodes) => ({
    get: (key) => nodes[jumpHash(key, nodes.length)] as string,
  })),
  pair("bloomFilter, add or has", "bloomfilter", async () => {
    const ours = bloomFilter({ capacity: KEYS / 2 });
    const peer = (await import("bloomfilter")).BloomFilter.withTargetError(KEYS / 2, 0.01);
    return [
      (key, at) => (at % 2 === 0 ? ours.add(key) : ours.has(key)),
      (key, at) => (at % 2 === 0 ? peer.add(key) : peer.test(key)),
    ];
  }),
  pair("ddSketch, add", "@datadog/sketches-js", async () => {
    const [ours, peer] = [ddSketch(), new (await import("@datadog/sketches-js")).DDSketch()];
    const values = new Float64Array(KEYS).map(() => 1 / (1 - Math.random()));
    return [
      (_, at) => ours.add(values[at] as number),
      (_, at) => peer.accept(values[at] as number),
    ];
  }),
  pair("ulid", "ulid (monotonic)", async () =>
    [ulid, (await import("ulid")).monotonicFactory()].map(withFlattening),
  ),
  pair("uuidv7", "uuidv7", async () =>
    [uuidv7, (await import("uuidv7")).uuidv7].map(withFlattening),
  ),
  policies("signal used", async ({ signal }) => signal.aborted),
  policies("signal unused", async () => false),
];
