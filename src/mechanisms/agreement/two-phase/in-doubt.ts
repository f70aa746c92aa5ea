/** Reads the transactions in doubt: those that have begun, and have not ended everywhere. */
import { text } from "../../../base/bytes.ts";
import { fail, type QuorateError } from "../../../base/errors.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import {
  type Explanation,
  explanationOf,
  formatDuration,
  joinFacts,
} from "../../kit/methods/explanation.ts";
import { isReadable, type Listed, listItems, type ListOptions } from "../../kit/object/list.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import { SLOW_MS } from "../../kit/methods/slowness.ts";
import { RECORDS, type State, STATES, transactionRecord, twoPhaseSteps } from "./procedures.ts";

export interface InDoubt {
  /** A participant knows the transaction as this id, a dot, and its own name. */
  readonly id: string;
  /**
   * `preparing` means that nothing is decided yet. `unknown` means that the store may have lost the
   * decision, so an operator must finish the transaction. The other two states are final decisions.
   */
  readonly state: State;
  /** The participants that have not confirmed the decision. */
  readonly waitingFor: readonly string[];
  /** The process that began the transaction, as `service@host`. Empty if the record was lost. */
  readonly coordinator: string;
  readonly begunAt: Date;
  /** From this time on, recovery takes the transaction over. */
  readonly recoverAt: Date;
}

export interface TwoPhaseExplanation
  extends Explanation<"two-phase">, Readonly<Record<State, number>> {
  /** The start of the ids of new transactions. Undefined before the first transaction. */
  readonly idPrefix?: string | undefined;
  /** The transaction that has been in doubt longest. */
  readonly oldest?: InDoubt | undefined;
  /** The ids of records that this version cannot read, if any. Recovery does not touch them. */
  readonly unreadable?: readonly string[] | undefined;
}

/** Records come and go quickly, so a reader gains nothing from a snapshot. */
const PAGING = { limit: 1_000, isSnapshot: false };

export function listInDoubt(
  on: PrimitiveObject,
  options: ListOptions<State>,
): AsyncGenerator<Listed<InDoubt>, void> {
  const read = (kvs: readonly KeyValue[]): (InDoubt | undefined)[] =>
    kvs.map((kv) => (isReadable(on, transactionRecord, kv) ? inDoubtOf(on, kv) : undefined));
  return listItems(on, options, { states: STATES, part: RECORDS, paging: PAGING, read });
}

/** Reads all records. Cost: one round trip per 1,000. */
export async function readInDoubt(
  on: PrimitiveObject,
  options: CallOptions,
): Promise<{ readonly found: readonly InDoubt[]; readonly unreadable: readonly string[] }> {
  const found: InDoubt[] = [];
  const unreadable: string[] = [];
  for await (const { kvs } of readPages(on, RECORDS, options, PAGING))
    for (const kv of kvs)
      if (transactionRecord.read(kv) === undefined) unreadable.push(idOf(on, kv));
      else found.push(inDoubtOf(on, kv));
  return { found, unreadable };
}

export async function explainTwoPhase(
  on: PrimitiveObject,
  options: CallOptions = {},
): Promise<TwoPhaseExplanation> {
  const scope = await on.step(twoPhaseSteps, { do: "scope", prefix: on.prefix }, options);
  const { found, unreadable } = await readInDoubt(on, options);
  const count = (state: State): number => found.filter((each) => each.state === state).length;
  const oldestFirst = found.toSorted((a, b) => Number(a.begunAt) - Number(b.begunAt));
  const summary = joinFacts(
    `${found.length || "nothing"} in doubt`,
    ...STATES.map((state) => count(state) > 0 && `${count(state)} ${state}`),
  );
  const trouble = joinFacts(
    count("unknown") > 0 &&
      `${count("unknown")} may have lost the decision, and must be finished by hand`,
    describeStuck(oldestFirst, scope.now ?? 0),
    unreadable.length > 0 && `${unreadable.length} unreadable`,
  );
  return {
    ...explanationOf("two-phase", on, summary, trouble),
    idPrefix: scope.id,
    preparing: count("preparing"),
    committing: count("committing"),
    aborting: count("aborting"),
    unknown: count("unknown"),
    oldest: oldestFirst[0],
    ...(unreadable.length > 0 && { unreadable }),
  };
}

export function lostDecision({ object }: PrimitiveObject, id: string): QuorateError {
  const what = `the store may have lost the decision of transaction ${id}`;
  const remedy =
    "If any participant has its change, commit it at the others. Otherwise roll it back at all.";
  return fail("LOST", { object, what, remedy, outcome: "indefinite", details: { id } });
}

/** Describes the transactions that recovery should have ended by now, if there are any. */
function describeStuck(oldestFirst: readonly InDoubt[], now: number): string | undefined {
  const stuck = oldestFirst.filter(({ recoverAt }) => now - Number(recoverAt) > SLOW_MS.recovery);
  const [oldest] = stuck;
  if (oldest === undefined) return undefined;
  const age = formatDuration(now - Number(oldest.begunAt));
  return `${stuck.length} in doubt and not recovered, the oldest has waited ${age} for ${oldest.waitingFor.join(" and ")}`;
}

function inDoubtOf(on: PrimitiveObject, kv: KeyValue): InDoubt {
  const { state, waitingFor, coordinator, begunAt, recoverAt } = transactionRecord.decode(kv);
  const times = { begunAt: dateOf(begunAt), recoverAt: dateOf(recoverAt) };
  return { id: idOf(on, kv), state, waitingFor, coordinator, ...times };
}

function idOf(on: PrimitiveObject, { key }: KeyValue): string {
  return text(key).slice(text(on.withNamespace(on.key(RECORDS))).length);
}
