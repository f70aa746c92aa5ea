/**
 * The decision records of two-phase commit. A record is written before any participant prepares.
 *
 *     preparing ──► committing ──► no record
 *         └───────► aborting ────► no record
 *
 * Invariants:
 * - I1 Only a record in the state `preparing` can be decided, so a decision never changes.
 * - I2 A record is deleted only when every participant that has voted yes has applied the decision.
 * - I3 By I1 and I2, work that is prepared without a record can never commit. It is presumed aborted.
 * - I4 I3 holds only in the store that began the transaction. So an id starts with a scope, and no
 *   step decides a transaction of another scope.
 *
 * Source: Mohan, Lindsay and Obermarck, "Transaction Management in the R* Distributed Database
 * Management System" (1986), for presumed abort. There only the coordinator reads the log. Here any
 * process does, so the first record is needed to tell a running transaction from an aborted one.
 */
import { must } from "../../../base/assert.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { type BatchProcedure, batchProcedure } from "../../kit/batch.ts";
import { record, type RecordOf } from "../../kit/record.ts";
import * as is from "../../kit/schema.ts";
import { participantName, PARTICIPANTS_MAX } from "./participant.ts";

export const STATES = ["preparing", "committing", "aborting"] as const;
export type State = (typeof STATES)[number];
export type Decision = "commit" | "abort";

/** The key of a record is the object's prefix, this part, and the transaction's id. */
export const RECORDS = "t/";
const IDENTITY = "identity";

const random = is.where(is.text, "1 to 32 letters or digits", (id) => /^[a-z\d]{1,32}$/.test(id));
export const transactionId: is.Schema<string> = is.where(is.text, "a transaction's id", (id) =>
  /^quorate(\.[a-z\d]{1,32}){3}$/.test(id),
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

const identityRecord = record("two-phase", is.shape({ id: random, tokenBase: is.count }));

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
  | { readonly do: "recover"; readonly id: string }
  /** Notes who has applied the decision, and leaves the rest to recovery. */
  | { readonly do: "settle"; readonly id: string; readonly participants: readonly string[] }
  | { readonly do: "scope" }
);

export interface StepResult {
  /** For `begin`, the transaction's id. For `scope`, the start of all ids, if there is one yet. */
  readonly id?: string | undefined;
  /** For `commit` and `recover`. If it is missing, recovery must leave the transaction alone. */
  readonly decision?: Decision | undefined;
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
    recover: { id: transactionId },
    settle: { id: transactionId, participants: names },
    scope: {},
  },
);

export const twoPhaseSteps: BatchProcedure<Step, StepResult> = batchProcedure(
  "agreement/two-phase/steps@1",
  step,
  (tx, given): StepResult => {
    if (given.do === "scope") return { id: scopeOf(tx, given.prefix), now: tx.now };
    if (given.do === "begin") return { id: begin(tx, given) };
    tx.useReserve("work");
    const key = (given.prefix + RECORDS + given.id) as Bytes;
    const kv = tx.get(key);
    const found = kv && transactionRecord.decode(kv);
    if (given.do === "settle") {
      if (found !== undefined) settle(tx, key, found, given.participants);
      return {};
    }
    if (given.do === "recover" && found !== undefined && tx.now < found.recoverAt) return {};
    if (found !== undefined && found.state !== "preparing")
      return { decision: found.state === "committing" ? "commit" : "abort" };
    const scope = scopeOf(tx, given.prefix);
    if (scope === undefined || !given.id.startsWith(scope)) return {};
    if (found === undefined) return { decision: "abort" };
    const state = given.do === "commit" ? "committing" : "aborting";
    tx.put(key, transactionRecord.encode({ ...found, state }));
    return { decision: given.do === "commit" ? "commit" : "abort" };
  },
);

/**
 * Returns the start of the object's ids. The identity differs between stores, namespaces and names.
 * The token base changes when a snapshot is restored, which loses the later decisions.
 */
function scopeOf(tx: Tx, prefix: string): string | undefined {
  const kv = tx.get((prefix + IDENTITY) as Bytes);
  if (kv === undefined) return undefined;
  const { id, tokenBase: first } = identityRecord.decode(kv);
  // On etcd the base never changes, but a client without permission to read it sees 0.
  const base = first === 0 || tx.tokenBase === 0 ? first : tx.tokenBase;
  return `quorate.${id}.${base.toString(36)}.`;
}

function begin(tx: Tx, given: Step & { readonly do: "begin" }): string {
  const { prefix, participants: waitingFor, coordinator } = given;
  const identity = (prefix + IDENTITY) as Bytes;
  if (tx.get(identity) === undefined)
    tx.put(identity, identityRecord.encode({ id: given.random, tokenBase: tx.tokenBase }));
  const id = must(scopeOf(tx, prefix), "the identity is stored") + given.random;
  const key = (prefix + RECORDS + id) as Bytes;
  const times = { begunAt: tx.now, recoverAt: tx.now + given.timeoutMs };
  if (tx.get(key) === undefined)
    tx.put(
      key,
      transactionRecord.encode({ state: "preparing", waitingFor, coordinator, ...times }),
    );
  return id;
}

function settle(tx: Tx, key: Bytes, found: TransactionRecord, settled: readonly string[]): void {
  const waitingFor = found.waitingFor.filter((name) => !settled.includes(name));
  if (waitingFor.length === 0) return tx.delete(key);
  // Only the coordinator settles without a stored decision, after it has given up.
  const state = found.state === "preparing" ? "aborting" : found.state;
  const recoverAt = Math.min(found.recoverAt, tx.now);
  tx.put(key, transactionRecord.encode({ ...found, state, waitingFor, recoverAt }));
}
