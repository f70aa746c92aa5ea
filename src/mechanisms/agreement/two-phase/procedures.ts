/**
 * The decision records of two-phase commit. A record is written before any participant prepares.
 *
 *     preparing ──► committing ──► no record
 *         ├───────► aborting ────► no record
 *         └───────► unknown ─────► no record
 *
 * Invariants:
 * - I1 Only a record in the state `preparing` can be decided, so a decision never changes.
 * - I2 A record is deleted only when every participant that has voted yes has applied the decision.
 * - I3 By I1 and I2, work that is prepared without a record can never commit. It is presumed aborted.
 * - I4 I3 holds only in the store that began the transaction. So an id names its object, and no
 *   step touches a transaction of another object.
 * - I5 A store that may have lost the decision decides nothing. So an id also has the store's epoch.
 *   Such a transaction is `unknown` until an operator has finished it at the participants.
 *
 * Source: Mohan, Lindsay and Obermarck, "Transaction Management in the R* Distributed Database
 * Management System" (1986), for presumed abort. There only the coordinator reads the log. Here any
 * process does, so the first record is needed to tell a running transaction from an aborted one.
 */
import { must } from "../../../base/assert.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { latestReplacement, latestSkip } from "../../../contract/epoch.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { type BatchProcedure, batchProcedure } from "../../kit/records/batch.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { participantName, PARTICIPANTS_MAX } from "./participant.ts";

export const STATES = ["preparing", "committing", "aborting", "unknown"] as const;
export type State = (typeof STATES)[number];
export type Decision = "commit" | "abort";
const STATE_OF = { commit: "committing", abort: "aborting", unknown: "unknown" } as const;

/** The key of a record is the object's prefix, this part, and the transaction's id. */
export const RECORDS = "t/";
const IDENTITY = "identity";

const random = is.where(is.text, "1 to 32 letters or digits", (id) => /^[a-z\d]{1,32}$/.test(id));
/** The id of a transaction from data format 1 has one part less. */
export const transactionId: is.Schema<string> = is.where(is.text, "a transaction's id", (id) =>
  /^quorate(\.[a-z\d]{1,32}){3,4}$/.test(id),
);
const names = is.list(participantName, PARTICIPANTS_MAX);

export const transactionRecord = record(
  "two-phase",
  is.shape({
    state: is.oneOf(...STATES),
    /** The participants that have not yet applied the decision. */
    waitingFor: names,
    /** The process that began the transaction. */
    coordinator: is.shortText,
    begunAt: is.instantMs,
    /** Until this time, recovery leaves the transaction to its coordinator. */
    recoverAt: is.instantMs,
  }),
);
export type TransactionRecord = RecordOf<typeof transactionRecord>;

const identityRecord = record(
  "two-phase",
  is.shape({ id: random, tokenBase: is.count, moves: is.optional(is.count) }),
);
const IDENTITY_KEY = /^(ns\/[^/]+\/)*two-phase\/[^/]+\/identity$/;

/** For a move that leaves the skips of a store behind (I5). Changes only the key of an identity. */
export function endEpoch(kv: KeyValue): KeyValue {
  const found = IDENTITY_KEY.test(kv.key) ? identityRecord.read(kv) : undefined;
  if (found === undefined) return kv;
  return { ...kv, value: identityRecord.encode({ ...found, moves: (found.moves ?? 0) + 1 }) };
}

export type Step = { readonly prefix: string } & (
  | {
      readonly do: "begin";
      /** Makes the id unique. The first transaction also gives the object its identity with it. */
      readonly random: string;
      readonly participants: readonly string[];
      readonly coordinator: string;
      readonly timeoutMs: number;
    }
  /** Decides to commit, unless recovery has decided to abort. */
  | { readonly do: "commit"; readonly id: string }
  /** Returns the decision that recovery must apply. Aborts the transaction if it is overdue. */
  | { readonly do: "recover"; readonly id: string; readonly participant: string }
  /** Notes who has applied the decision, and leaves the rest to recovery. */
  | {
      readonly do: "settle";
      readonly id: string;
      readonly participants: readonly string[];
      readonly decision: Decision | "unknown";
      /** It has confirmed neither its prepare nor its abort. */
      readonly silent?: string | undefined;
    }
  | { readonly do: "scope" }
);

export interface StepResult {
  /** For `begin`, the transaction's id. For `scope`, the start of all ids, if there is one yet. */
  readonly id?: string | undefined;
  /** For `commit` and `recover`. If it is missing, recovery must leave the transaction alone. */
  readonly decision?: Decision | "unknown" | undefined;
  /** For `scope`, the backend's time. */
  readonly now?: number | undefined;
}

const step = is.variants<Step, "do", "prefix">(
  "do",
  { prefix: is.prefix },
  {
    begin: {
      random,
      participants: names,
      coordinator: is.shortText,
      timeoutMs: is.between(0, 2 ** 31),
    },
    commit: { id: transactionId },
    recover: { id: transactionId, participant: participantName },
    settle: {
      id: transactionId,
      participants: names,
      decision: is.oneOf("commit", "abort", "unknown"),
      silent: is.optional(participantName),
    },
    scope: {},
  },
);

export const twoPhaseSteps: BatchProcedure<Step, StepResult> = batchProcedure(
  "agreement/two-phase/steps@1",
  step,
  (tx, given): StepResult => {
    if (given.do === "scope") return { id: scopeOf(tx, given.prefix)?.idPrefix, now: tx.now };
    if (given.do === "begin") return { id: begin(tx, given) };
    tx.useReserve("work");
    const key = (given.prefix + RECORDS + given.id) as Bytes;
    const kv = tx.get(key);
    const found = kv && transactionRecord.decode(kv);
    if (given.do !== "settle") return { decision: decide(tx, key, found, given) };
    if (found !== undefined) settle(tx, key, found, given);
    return {};
  },
);

interface Scope {
  readonly identity: KeyValue;
  /** The start of all ids of the object. It differs between stores, namespaces and names. */
  readonly owner: string;
  /** The start of the ids since the last restored snapshot or move. Their skip follows it. */
  readonly copy: string;
  /** The start of the ids of the current epoch. */
  readonly idPrefix: string;
}

function scopeOf(tx: Tx, prefix: string): Scope | undefined {
  const identity = tx.get((prefix + IDENTITY) as Bytes);
  if (identity === undefined) return undefined;
  const { id, tokenBase: first, moves = 0 } = identityRecord.decode(identity);
  // On etcd, a client without permission to read the base sees 0.
  const base = first === 0 || tx.tokenBase === 0 ? first : tx.tokenBase;
  const owner = `quorate.${id}.`;
  const copy = `${owner}${(base + moves).toString(36)}.`;
  return { identity, owner, copy, idPrefix: `${copy}${latestSkip(tx.skips).toString(36)}.` };
}

function decide(
  tx: Tx,
  key: Bytes,
  found: TransactionRecord | undefined,
  given: Step & { readonly do: "commit" | "recover" },
): StepResult["decision"] {
  if (given.do === "recover" && found !== undefined && tx.now < found.recoverAt) return undefined;
  if (found?.state === "committing") return "commit";
  if (found?.state === "aborting") return "abort";
  const scope = scopeOf(tx, given.prefix);
  if (scope === undefined || !given.id.startsWith(scope.owner)) return undefined;
  const skip = Number.parseInt(given.id.slice(scope.copy.length), 36);
  const isIntact = given.id.startsWith(scope.copy) && skip >= latestReplacement(tx.skips);
  if (found?.state === "preparing" && isIntact) {
    const decision = given.do === "commit" ? "commit" : "abort";
    tx.put(key, transactionRecord.encode({ ...found, state: STATE_OF[decision] }));
    return decision;
  }
  // An old copy of the files looks like a restart, so a missing record needs the same epoch.
  if (found === undefined && given.id.startsWith(scope.idPrefix)) {
    // A new primary may change its epoch only in its first commit.
    tx.put(scope.identity.key, scope.identity.value);
    return "abort";
  }
  if (given.do === "recover") markUnknown(tx, key, found, given.participant);
  return "unknown";
}

function markUnknown(tx: Tx, key: Bytes, found: TransactionRecord | undefined, name: string): void {
  if (found?.state === "unknown" && found.waitingFor.includes(name)) return;
  const waitingFor = [...new Set(found?.waitingFor).add(name)].slice(0, PARTICIPANTS_MAX);
  const known = found ?? { coordinator: "", begunAt: tx.now, recoverAt: tx.now };
  tx.put(key, transactionRecord.encode({ ...known, state: "unknown", waitingFor }));
}

function begin(tx: Tx, given: Step & { readonly do: "begin" }): string {
  const { prefix, participants: waitingFor, coordinator } = given;
  const identity = (prefix + IDENTITY) as Bytes;
  if (tx.get(identity) === undefined)
    tx.put(identity, identityRecord.encode({ id: given.random, tokenBase: tx.tokenBase }));
  const id = must(scopeOf(tx, prefix), "the identity is stored").idPrefix + given.random;
  const key = (prefix + RECORDS + id) as Bytes;
  const times = { begunAt: tx.now, recoverAt: tx.now + given.timeoutMs };
  if (tx.get(key) === undefined)
    tx.put(
      key,
      transactionRecord.encode({ state: "preparing", waitingFor, coordinator, ...times }),
    );
  return id;
}

function settle(
  tx: Tx,
  key: Bytes,
  found: TransactionRecord,
  { prefix, id, participants, decision, silent }: Step & { readonly do: "settle" },
): void {
  // A participant that is down would leave a record for every call. If it has prepared after all,
  // recovery aborts that without a record, but only in the same epoch.
  const isPresumed = (name: string): boolean =>
    name === silent && id.startsWith(scopeOf(tx, prefix)?.idPrefix ?? "");
  const waitingFor = found.waitingFor.filter(
    (name) => !participants.includes(name) && !isPresumed(name),
  );
  if (waitingFor.length === 0) return tx.delete(key);
  // The store lacks the decision if the coordinator has given up, or if a failover has lost it.
  const isDecided = found.state === "committing" || found.state === "aborting";
  const state = isDecided ? found.state : STATE_OF[decision];
  const recoverAt = Math.min(found.recoverAt, tx.now);
  tx.put(key, transactionRecord.encode({ ...found, state, waitingFor, recoverAt }));
}
