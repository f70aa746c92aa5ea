/**
 * Lists the key paths. A key path is one way in which a request can access a key: a request kind, a
 * field and a nesting depth.
 */
import type { Bytes } from "../../../src/base/bytes.ts";
import type { KeyRange } from "../../../src/contract/auth.ts";
import { encodeArgs } from "../../../src/contract/json-data.ts";
import { procedure, type Procedure } from "../../../src/contract/procedure.ts";
import {
  OPEN_END,
  type Compare,
  type Request,
  type TxnOperation,
  type TxnRequest,
} from "../../../src/contract/requests.ts";

export interface KeyPath {
  readonly name: string;
  readonly needs: readonly ("read" | "write")[];
  /** True if the request takes a single key instead of a range. */
  readonly single?: boolean;
  /** True if the request accesses the keys through the lease that they are attached to. */
  readonly leased?: boolean;
  request(range: KeyRange, lease: bigint): Request;
}

const value = "v" as Bytes;
const read = (name: string, request: KeyPath["request"], rest: Partial<KeyPath> = {}): KeyPath => ({
  name,
  needs: ["read"],
  request,
  ...rest,
});
const write = (
  name: string,
  request: KeyPath["request"],
  rest: Partial<KeyPath> = {},
): KeyPath => ({
  name,
  needs: ["write"],
  request,
  ...rest,
});

const both = { needs: ["read", "write"] } as const;
const single = { single: true } as const;
const leased = { leased: true } as const;

/** The operations that a transaction can contain. */
const STEPS: readonly (Omit<KeyPath, "request"> & {
  readonly step: (range: KeyRange, lease: bigint) => TxnOperation;
})[] = [
  { name: "range", needs: ["read"], step: (range) => ({ kind: "range", ...range }) },
  {
    name: "range with countOnly",
    needs: ["read"],
    step: (range) => ({ kind: "range", ...range, countOnly: true }),
  },
  {
    name: "put",
    needs: ["write"],
    ...single,
    step: ({ key }) => ({ kind: "put", key, value }),
  },
  {
    name: "put with prevKv",
    ...both,
    ...single,
    step: ({ key }) => ({ kind: "put", key, value, prevKv: true }),
  },
  {
    name: "put with a lease that has keys",
    needs: ["write"],
    ...leased,
    step: ({ key }, lease) => ({ kind: "put", key, value, lease }),
  },
  {
    name: "delete",
    needs: ["write"],
    step: (range) => ({ kind: "deleteRange", ...range }),
  },
  {
    name: "delete with prevKv",
    ...both,
    step: (range) => ({ kind: "deleteRange", ...range, prevKv: true }),
  },
];

const NEVER: TxnRequest = { kind: "txn", compare: [], success: [], failure: [] };
const inside = (part: Partial<TxnRequest>): TxnRequest => ({ ...NEVER, ...part });
/** The positions that an operation can have in a transaction. */
const PLACES: readonly (readonly [string, (step: TxnOperation) => TxnRequest])[] = [
  ["success", (step) => inside({ success: [step] })],
  ["failure", (step) => inside({ failure: [step] })],
  ["success.success", (step) => inside({ success: [inside({ success: [step] })] })],
  ["success.failure", (step) => inside({ success: [inside({ failure: [step] })] })],
  ["failure.success", (step) => inside({ failure: [inside({ success: [step] })] })],
  ["failure.failure", (step) => inside({ failure: [inside({ failure: [step] })] })],
  [
    "success.success.failure",
    (step) => inside({ success: [inside({ success: [inside({ failure: [step] })] })] }),
  ],
];

const TARGETS: readonly Compare["target"][] = [
  { kind: "version", value: 0 },
  { kind: "create", value: 1 },
  { kind: "mod", value: 1 },
  { kind: "lease", value: 0n },
  { kind: "value", value },
];
const compares = TARGETS.flatMap((target) => {
  const compare = ({ key, end }: KeyRange): Compare => ({ key, end, result: "equal", target });
  const nest = (part: TxnRequest): TxnRequest => inside({ success: [part] });
  return [
    read(`txn compare of ${target.kind}`, (range) => inside({ compare: [compare(range)] })),
    read(`txn nested compare of ${target.kind}`, (range) =>
      nest(inside({ compare: [compare(range)] })),
    ),
    read(`txn compare of ${target.kind} in a branch not taken`, (range) =>
      inside({ failure: [inside({ compare: [compare(range)] })] }),
    ),
  ];
});

interface RunArgs {
  readonly key: string;
  readonly end: string;
  readonly lease: string;
}
function procedures(): readonly Procedure<RunArgs, unknown>[] {
  const named = (
    name: string,
    run: Procedure<RunArgs, unknown>["run"],
  ): Procedure<RunArgs, unknown> => procedure(`test/store/auth/${name}@1`, run, () => "");
  const k = (text: string): Bytes => text as Bytes;
  return [
    named("get", (tx, { key }) => tx.get(k(key))?.value ?? null),
    named("range", (tx, { key, end }) => tx.range(k(key), k(end)).length),
    named("age", (tx, { key, end }) => tx.byAge(k(key), k(end)).length),
    named("swallow", (tx, { key }) => {
      try {
        return tx.get(k(key)) === undefined;
      } catch {
        return "swallowed";
      }
    }),
    named("put", (tx, { key }) => tx.put(k(key), value)),
    named("delete", (tx, { key }) => tx.delete(k(key))),
    named("lease", (tx, { key, lease }) => tx.put(k(key), value, { lease: BigInt(lease) })),
  ];
}
export const PROCEDURES: readonly Procedure<never, unknown>[] = procedures() as readonly Procedure<
  never,
  unknown
>[];

function run(name: string): KeyPath["request"] {
  return ({ key, end = "" }, lease) => {
    // A procedure cannot read an open-ended range, so use a bound above all test keys instead.
    const args = { key, end: end === OPEN_END ? "\u00ff\u00ff\u00ff" : end, lease: String(lease) };
    return { kind: "run", procedure: `test/store/auth/${name}@1`, args: encodeArgs(args, name) };
  };
}

const ranges: readonly (readonly [string, object])[] = [
  ["range", {}],
  ["range with countOnly", { countOnly: true }],
  ["range with keysOnly", { keysOnly: true }],
  ["range with a limit", { limit: 1 }],
  ["range at a past revision", { revision: 2 }],
  ["sorted range", { sort: { target: "mod", order: "descend" } }],
  ["filtered range", { minModRevision: 1, maxCreateRevision: 1e9 }],
  ["serializable range", { consistency: "serializable" }],
];

export const KEY_PATHS: readonly KeyPath[] = [
  ...ranges.map(([name, options]) =>
    read(name, (range): Request => ({ kind: "range", ...range, ...options })),
  ),
  write("put", ({ key }) => ({ kind: "put", key, value }), single),
  read("put with prevKv", ({ key }) => ({ kind: "put", key, value, prevKv: true }), {
    ...single,
    ...both,
  }),
  write(
    "put with ignoreValue",
    ({ key }) => ({ kind: "put", key, value: "" as Bytes, ignoreValue: true }),
    single,
  ),
  write(
    "put with ignoreLease",
    ({ key }) => ({ kind: "put", key, value, ignoreLease: true }),
    single,
  ),
  write(
    "put with a lease that has keys",
    ({ key }, lease) => ({ kind: "put", key, value, lease }),
    leased,
  ),
  write("delete", (range) => ({ kind: "deleteRange", ...range })),
  read("delete with prevKv", (range) => ({ kind: "deleteRange", ...range, prevKv: true }), both),
  ...compares,
  ...PLACES.flatMap(([place, within]) =>
    STEPS.map(({ step, ...rest }) => ({
      ...rest,
      name: `${rest.name} in txn.${place}`,
      request: (range: KeyRange, lease: bigint): Request => within(step(range, lease)),
    })),
  ),
  write("lease revoke", (_, id) => ({ kind: "leaseRevoke", id }), leased),
  write("lease keep-alive", (_, id) => ({ kind: "leaseKeepAlive", id }), leased),
  read(
    "lease time to live with keys",
    (_, id) => ({ kind: "leaseTimeToLive", id, keys: true }),
    leased,
  ),
  read("procedure get", run("get"), single),
  read("procedure get that catches the error", run("swallow"), single),
  write("procedure put", run("put"), single),
  write("procedure delete", run("delete"), single),
  write("procedure put with a lease that has keys", run("lease"), leased),
];

/** The kinds of key access that work only on a range with an upper bound. */
export const BOUNDED: readonly KeyPath[] = [
  read("procedure range", run("range")),
  read("procedure range by age", run("age")),
];
