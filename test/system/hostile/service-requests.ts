/** Generates the requests of a service: valid ones, large ones, and ones with extreme fields. */
import type { Bytes } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { Request, TxnOperation } from "../../../src/contract/requests.ts";
import { queueSteps } from "../../../src/mechanisms/assignment/queue/procedures.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import { operationWithin } from "../../../src/protocol/keyspace/namespace.ts";
import { b, put, run } from "../../store/keyspace/head-fixture.ts";
import { randomCommand, randomRange, randomTxn } from "../../store/keyspace/keyspace-generators.ts";

export const HOME: Bytes = b("ns/a/");
const ALL = { key: HOME, end: b("ns/a0") };
const NUMBERS = [0, 1, 2, 2 ** 31, Number.MAX_SAFE_INTEGER];
const TEXTS = [
  "",
  "\0",
  "\xff".repeat(1_400_000),
  "due/",
  "ns/b/k",
  `${HOME}${"\xff".repeat(100_000)}`,
];
const DENSE = ["{},", "[],", "0,", '{"a":{}},'].map(
  (item) => `[${item.repeat(1_400_000 / item.length)}0]`,
);
const LEASES = [1n, 2n];

const times = <T>(length: number, make: (at: number) => T): T[] =>
  Array.from({ length }, (_, at) => make(at));
const txn = (success: readonly TxnOperation[]) =>
  ({ kind: "txn", compare: [], success, failure: [] }) as const;

/** Large requests take a hundred times as long, so they become rare after this many. */
const DENSE_REQUESTS = 500;

/** Returns request number `at`. Four of five are mutated. */
export function serviceRequest(at: number, random: Prng): Request {
  const isValid = at % 5 === 0;
  const isLarge = random.chance(isValid ? 8 : 1, at < DENSE_REQUESTS ? 12 : 150);
  const request = isLarge ? largeRequest(random) : ordinaryRequest(random);
  return isValid ? request : (mutated(request, random) as Request);
}

function ordinaryRequest(random: Prng): Request {
  const id = random.pick(LEASES);
  const request = random.pick<() => Request>([
    () => randomCommand(random, 1_000),
    () => randomCommand(random, 1_000),
    () => randomRange(random, 1),
    () => ({ kind: "callerOpen", id: BigInt(random.below(8)) }),
    () => ({ kind: "callerOpen", id: BigInt(random.u32()) }),
    () => ({ kind: "leaseGrant", id: random.pick([id, 0n]), ttlMs: 1e9 }),
    () => ({ kind: "leaseTimeToLive", id, keys: true }),
    () => ({ kind: "leaseKeepAlive", id }),
    () =>
      run(random.pick(allProcedures).name, { prefix: "inv/i/", key: "inv/i/hx", id: "x" }, HOME),
  ])();
  const hasKeys = ["range", "put", "deleteRange", "txn"].includes(request.kind);
  return hasKeys ? operationWithin(HOME, request as TxnOperation) : request;
}

function largeRequest(random: Prng): Request {
  const name = (): string => `${HOME}z${random.u32().toString(36)}`;
  const many = (operation: TxnOperation): Request =>
    txn(times(10, () => txn(times(30, () => operation))));
  const lease = random.pick([0n, 0n, ...LEASES]);
  const tinyKeys = (): Request =>
    txn(times(10, () => txn(times(100, () => put(name(), "", lease)))));
  const exists = { ...ALL, result: "greater", target: { kind: "version", value: 0 } } as const;
  return random.pick<() => Request>([
    ...times(6, () => tinyKeys),
    () => put(`${HOME}large${random.below(6)}`, random.pick(DENSE)),
    () => put(`${HOME}${random.pick(["q/x/ja1", "inv/i/", "shards/x/map"])}`, random.pick(DENSE)),
    () => ({
      kind: "range",
      ...ALL,
      ...random.pick([{}, { keysOnly: true }, { countOnly: true }, { limit: 1_000 }]),
    }),
    () => many({ ...randomRange(random, 1), ...ALL }),
    () => many({ ...txn([]), compare: times(64, () => exists) }),
    () =>
      txn([
        { kind: "range", key: b(`${HOME}v`) },
        put(`${HOME}w`, ""),
        operationWithin(HOME, randomTxn(random, 1, 2)),
      ]),
    () => ({ kind: "deleteRange", key: b(name()), end: b(name()), prevKv: true }),
    () => ({ ...run(random.pick(allProcedures).name, null, HOME), args: b(random.pick(DENSE)) }),
    () =>
      run(
        queueSteps.name,
        times(random.pick([1, 100]), () => ({ do: "look", prefix: "q/x/", name: "#a1" })),
        HOME,
      ),
  ])();
}

/** Replaces one field, at any depth, with an extreme value of its type. */
function mutated(value: unknown, random: Prng): unknown {
  if (typeof value === "number") return random.pick(NUMBERS);
  if (typeof value === "bigint") return random.pick([0n, -1n, 2n ** 63n - 1n]);
  if (typeof value === "string") return random.pick(TEXTS);
  if (typeof value !== "object" || value === null) return value === undefined ? value : !value;
  const names = Object.keys(value).filter((name) => !["kind", "result", "sort"].includes(name));
  if (names.length === 0) return value;
  const name = random.pick(names);
  const changed = { [name]: mutated((value as Record<string, unknown>)[name], random) };
  return Object.assign(Array.isArray(value) ? [...(value as unknown[])] : { ...value }, changed);
}
