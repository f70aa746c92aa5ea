/**
 * The policy that an object stores, and the order of its definitions during a deployment. Only the
 * policy in force is stored in full. A process that restores an earlier policy sends it again.
 *
 * Invariants:
 * - I1 A worker's definition comes into force unless a newer one, by first appearance, is alive.
 * - I2 A restarted worker does not make its definition the newest. The order outlives all workers.
 * - I3 Only a worker's request or `set` replaces a policy, so a policy outlives its workers.
 * - I4 A definition that was set is alive until it gets a worker, or a new definition appears.
 * - I5 Nothing is written while the same workers keep working.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { rememberLast } from "../../../base/remember-last.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { hashKey } from "../../../structures/hash.ts";
import { warn } from "../object/warn.ts";
import { canonicalJson } from "../values/fingerprint.ts";
import { lru } from "../object/lru.ts";
import type { PrimitiveObject } from "../object/object.ts";
import { record, type RecordOf } from "./record.ts";
import * as is from "./schema.ts";

/** A definition that the object has seen. `workers`, `aliveUntil` or both keep it alive. */
export interface Appeared {
  readonly id: string;
  workers?: number | undefined;
  /** The definition is alive until this time, even without workers. */
  aliveUntil?: number | undefined;
  isSet?: boolean | undefined;
}

export const DEFINITIONS_MAX = 8;
export const appearedFields: is.FieldsOf<Appeared> = {
  id: is.text,
  workers: is.optional(is.count),
  aliveUntil: is.optional(is.number),
  isSet: is.optional(is.flag),
};
export const definitionsSchema: is.Schema<readonly Appeared[]> = is.list(
  is.struct<Appeared>(appearedFields),
  DEFINITIONS_MAX,
);

/** Returns a short id. Equal JSON data has the same id. */
export function definitionId(data: unknown): string {
  const hash = hashKey("a definition", canonicalJson(data));
  return (hash[0] >>> 0).toString(36) + (hash[1] >>> 0).toString(36);
}

/** The definitions of one object, oldest first. The caller stores `all`. */
export class Definitions<D extends Appeared = Appeared> {
  readonly all: D[];
  readonly #isAlive: (definition: D) => boolean;

  /** `hasWorker` replaces the count of workers. */
  constructor(
    stored: readonly D[] | undefined,
    now: number,
    hasWorker: (definition: D) => boolean = ({ workers = 0 }) => workers > 0,
  ) {
    this.all = (stored ?? []).map((each) => ({ ...each }));
    this.#isAlive = (each) => each.isSet || now < (each.aliveUntil ?? 0) || hasWorker(each);
  }

  find(id: string | undefined): D | undefined {
    return this.all.find((each) => each.id === id);
  }

  /** Records a worker's request and returns its definition's entry. Adds `fresh` if it is new. */
  arrive(fresh: D): D {
    const own = this.find(fresh.id) ?? this.#append(fresh);
    own.isSet = undefined;
    return own;
  }

  /** Makes a definition the newest, for an explicit call. */
  set(fresh: D): void {
    const at = this.all.findIndex(({ id }) => id === fresh.id);
    const [known = fresh] = at < 0 ? [] : this.all.splice(at, 1);
    this.#append(known).isSet = true;
  }

  /** Returns the live definitions that appeared after `id`, or all live ones without it. */
  newerThan(id?: string): readonly D[] {
    return this.all.slice(this.all.findIndex((each) => each.id === id) + 1).filter(this.#isAlive);
  }

  /** Moves one worker from the count of the definition `before` to that of `after`. */
  count(before: string | undefined, after: string | undefined): void {
    const [left, joined] = [this.find(before), this.find(after)];
    if (left !== undefined) left.workers = Math.max(0, (left.workers ?? 0) - 1);
    if (joined !== undefined) joined.workers = (joined.workers ?? 0) + 1;
  }

  #append(added: D): D {
    const { all } = this;
    for (const each of all) each.isSet = undefined;
    // Prefer to drop a dead definition. A live one would reappear and count as the newest.
    const unused = (): number => all.findIndex((each) => !this.#isAlive(each));
    if (all.length >= DEFINITIONS_MAX) all.splice(Math.max(0, unused()), 1);
    all.push(added);
    return added;
  }
}

/** `policy` and `override` are checked apart, so that the fields of a newer release survive. */
export const policyRecord = record(
  "policy",
  is.shape({
    policy: is.optional(is.json),
    override: is.optional(is.json),
    definitions: is.optional(definitionsSchema),
  }),
);

const readRecord = rememberLast((value: Bytes) => policyRecord.read({ value }));
const NO_RECORD = {};

/** The policy record of one object within a transaction. An unreadable one counts as absent. */
export class StoredPolicy<P extends object> {
  /** The policy in force, without the override. */
  policy: P | undefined;
  /** Each change replaces this object. */
  record: RecordOf<typeof policyRecord>;
  /** Called after each change of the record, with the policy that was in force before. */
  onChange: ((before: P | undefined) => void) | undefined;
  readonly #tx: Tx;
  readonly #key: Bytes;
  readonly #schema: is.Schema<P>;

  constructor(tx: Tx, key: string, schema: is.Schema<P>) {
    [this.#tx, this.#key, this.#schema] = [tx, key as Bytes, schema];
    const kv = tx.get(this.#key);
    this.record = (kv && readRecord(kv.value)) ?? NO_RECORD;
    this.policy = schema.read(this.record.policy);
  }

  /** The fields that an operator has overridden. */
  get override(): P | undefined {
    return this.#schema.read(this.record.override);
  }

  /** `policy` must come from the schema, which orders its fields. */
  isInForce(policy: P | undefined): boolean {
    return JSON.stringify(policy) === JSON.stringify(this.policy);
  }

  /** Returns the policy in force if it is not `own`, for the reply to a caller. */
  otherThan(own: P | undefined): P | undefined {
    return this.isInForce(own) ? undefined : this.policy;
  }

  /**
   * Reports whether `own` is newer than all stored definitions, because it is not among them yet.
   * Returns false if no policy is stored, or while a definition has `isSet`.
   */
  isAhead(own: P): boolean {
    if (this.policy === undefined || this.isInForce(own)) return false;
    const id = definitionId(own);
    return !this.record.definitions?.some((each) => each.isSet || each.id === id);
  }

  /** Stores a producer's non-empty policy, unless the object already has a policy. */
  offer(policy: P | undefined): void {
    if (policy && this.policy === undefined && Object.keys(policy).length > 0) this.arrive(policy);
  }

  /** Notes a request of a worker, whose policy may come into force. Returns the id of its definition. */
  arrive(policy: P): string {
    const id = definitionId(policy);
    this.change((definitions) => {
      definitions.arrive({ id });
      return definitions.newerThan(id).length === 0 ? policy : undefined;
    });
    return id;
  }

  /** Brings a policy into force, whichever workers are alive. */
  set(policy: P): void {
    this.change((definitions) => {
      // If the list is full, evict a policy that never had a worker, to keep the deployed ones.
      const spare = definitions.all.findLastIndex(({ workers }) => workers === undefined);
      if (spare >= 0 && definitions.all.length >= DEFINITIONS_MAX) definitions.all.splice(spare, 1);
      definitions.set({ id: definitionId(policy) });
      return policy;
    });
  }

  /** Replaces or clears the override. */
  setOverride(override: P | undefined): void {
    this.#store({ ...this.record, override });
  }

  /** Stores what `change` does to the definitions. If it returns a policy, that comes into force. */
  change(change: (definitions: Definitions) => P | void): void {
    const definitions = new Definitions(this.record.definitions, this.#tx.now);
    const policy = change(definitions) ?? this.record.policy;
    this.#store({ ...this.record, policy, definitions: definitions.all });
  }

  #store(next: RecordOf<typeof policyRecord>): void {
    if (JSON.stringify(next) === JSON.stringify(this.record)) return;
    this.#tx.put(this.#key, policyRecord.encode(next));
    const before = this.policy;
    [this.record, this.policy] = [next, this.#schema.read(next.policy)];
    this.onChange?.(before);
  }
}

/** Warns that the policy in force is not that of the caller, once for each connection and definition. */
export function warnOfOtherPolicy(on: PrimitiveObject, own?: object, inForce?: object): void {
  if (own === undefined || inForce === undefined) return;
  const key = `policy ${on.withNamespace(on.prefix)} ${JSON.stringify(own)}`;
  const first = {};
  if (lru(on.layer, key, first) !== first) return;
  const both = `${JSON.stringify(inForce)} applies, and not ${JSON.stringify(own)}`;
  const remedy = "That is normal during a deployment. If it stays so, call setPolicy.";
  warn(on, "the stored policy differs from this definition", `${both}. ${remedy}`);
}
