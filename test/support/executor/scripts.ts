/**
 * The procedures of the executor's simulation. A call runs a script of steps, and returns all that
 * it has read. A call that changes a key also signs its revision: it stores its id under `by/`.
 */
import type { Bytes } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { procedure, procedureSet, type Tx } from "../../../src/contract/procedure.ts";
import type { KeyValue } from "../../../src/contract/requests.ts";
import { EXTERNAL } from "./client.ts";

export interface Step {
  readonly verb: keyof typeof VERBS;
  readonly key: string;
  readonly end?: string;
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly lease?: number;
}

export interface Script {
  /** The name of the client, a space and a number. */
  readonly id: string;
  readonly steps: readonly Step[];
}

export const SIGNATURES = "by/";
export const KEYS = ["n", "a/", "a/1", "a/2", "a/3", "a/3/x", "a0", "b/1", "b/2", "b/3", "b/4"];
const BOUNDS = [...KEYS, "", "a/2\0", "b/", "b0", "z"];

interface Context {
  readonly tx: Tx;
  readonly key: Bytes;
  readonly end: Bytes;
  readonly step: Step;
  readonly put: () => void;
  readonly remove: (key: Bytes) => void;
}

/** Each verb returns what it has read. */
const VERBS = {
  get: ({ tx, key }) => [tx.get(key)],
  range: ({ tx, key, end, step }) => tx.range(key, end, step),
  byAge: ({ tx, key, end, step }) => tx.byAge(key, end, step),
  /** The second read depends on the first. */
  follow: ({ tx, key }) => [tx.get(KEYS[(tx.get(key)?.modRevision ?? 0) % KEYS.length] as Bytes)],
  put: ({ put }) => put(),
  delete: ({ key, remove }) => remove(key),
  update: ({ tx, key, put }) => {
    const kv = tx.get(key);
    put();
    return [kv];
  },
  create: ({ tx, key, put }) => {
    const kv = tx.get(key);
    if (kv === undefined) put();
    return [kv];
  },
  take: ({ tx, key, end, step, remove }) => {
    const kvs = tx.range(key, end, { ...step, limit: 1 });
    for (const kv of kvs) if (!kv.key.includes(SIGNATURES)) remove(kv.key);
    return kvs;
  },
  throwIfPresent: ({ tx, key }) => {
    const kv = tx.get(key);
    if (kv !== undefined) throw new Error(show(kv));
  },
  deleteRow: ({ tx, key }) => tx.delete(key),
} satisfies Record<string, (context: Context) => readonly (KeyValue | undefined)[] | void>;

function runScript(tx: Tx, { id, steps }: Script): unknown {
  const sign = (): void => tx.put(`${SIGNATURES}${id.split(" ")[0]}` as Bytes, id as Bytes);
  const seen = steps.map((step) => {
    const [key, end] = [step.key as Bytes, (step.end ?? "") as Bytes];
    const put = (): void => {
      tx.put(key, id as Bytes, { lease: BigInt(step.lease ?? 0) });
      sign();
    };
    const remove = (doomed: Bytes): void => {
      tx.delete(doomed);
      sign();
    };
    return (VERBS[step.verb]({ tx, key, end, step, put, remove }) ?? []).map(show);
  });
  return { seen, revision: tx.commitRevision };
}

export function show(kv: KeyValue | undefined): string {
  if (kv === undefined) return "none";
  const { key, value, createRevision, modRevision, version, lease } = kv;
  return `${key}=${value} (${[createRevision, modRevision, version, lease].join()})`;
}

export const SCRIPT = procedure("test/script/run@1", runScript, () => "");
/** Clients of an older release lack this procedure. */
export const NEW_SCRIPT = procedure("test/script/run@2", runScript, () => "");
/** Two procedures of a primitive that may bypass the executor. */
export const INDEPENDENT = procedure("test/independent/run@1", runScript, () => "");
export const SIBLING = procedure("test/independent/sibling@1", runScript, () => "");
export const ALL_PROCEDURES = procedureSet([SCRIPT, NEW_SCRIPT, INDEPENDENT, SIBLING]);
export const OLD_PROCEDURES = procedureSet([SCRIPT, INDEPENDENT, SIBLING]);

/** Returns a random step. Leases and external rows have numbers near `epoch`. */
export function randomStep(random: Prng, epoch: number): Step {
  const verb = random.pick(Object.keys(VERBS) as Step["verb"][]);
  const near = Math.max(1, epoch - 1 + random.below(4));
  if (verb === "deleteRow") return { verb, key: `${EXTERNAL}${near}.${random.below(8)}` };
  if (verb !== "range" && verb !== "byAge" && verb !== "take")
    return { verb, key: random.pick(KEYS), ...(random.chance(1, 4) && { lease: near }) };
  const [key = "", end = ""] = [random.pick(BOUNDS), random.pick(BOUNDS)].sort();
  const limit = random.chance(2, 3) && { limit: random.below(4) };
  return { verb, key, end, reverse: random.chance(1, 2), ...limit };
}
