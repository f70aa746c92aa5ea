/** The interface of a participant in two-phase commit, and the ids under which it prepares. */
import { formatValue } from "../../../contract/call-options.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { type Schema, text, where } from "../../kit/records/schema.ts";
import type { TimeLimit } from "../time-limit.ts";

export interface ParticipantCall {
  /** Aborts when the caller stops waiting. For `prepare`, that is at the latest when `run` ends. */
  readonly signal: AbortSignal;
  /** How long the caller will wait, in ms. */
  readonly timeoutMs: number;
}

/**
 * A database or service that takes part in two-phase commit. `Work` describes a change to it.
 *
 * Each `id` is unique to one transaction and one participant. It has at most 160 characters: ASCII
 * letters, digits, `_`, `-` and `.`. Any process may call `commit` or `abort`, also repeatedly and
 * at the same time.
 */
export interface Participant<Work = never> {
  /**
   * Does `work` without making it visible, and stores it durably under `id`. Resolving is a promise
   * that `commit` will succeed, even after a crash. To refuse, throw.
   */
  prepare(id: string, work: Work, call: ParticipantCall): Promise<unknown>;
  /** Makes the prepared work visible. Does nothing if `id` is not prepared. */
  commit(id: string, call: ParticipantCall): Promise<unknown>;
  /** Discards the prepared work. Does nothing if `id` is not prepared, even if it was committed. */
  abort(id: string, call: ParticipantCall): Promise<unknown>;
  /** Returns the ids that are prepared. Recovery ignores those that belong to others. */
  prepared(call: ParticipantCall): Promise<readonly string[]>;
}

/** Participants by name. A name must stand for the same database or service in every process. */
export type Participants = Readonly<Record<string, Participant>>;

/** The work of one transaction, by participant. A participant without work does not take part. */
export type WorkOf<P extends Participants> = {
  readonly [N in keyof P]?: Parameters<P[N]["prepare"]>[1];
};

export const PARTICIPANTS_MAX = 64;
export const participantName: Schema<string> = where(
  text,
  "1 to 64 ASCII letters, digits, _ or -",
  (name) => /^[\w-]{1,64}$/.test(name),
);

/**
 * Returns the id under which a participant prepares. It includes the participant's name, because
 * the databases of one PostgreSQL server share their ids.
 */
export function branchId(transaction: string, participant: string): string {
  return `${transaction}.${participant}`;
}

/** Reverses `branchId`. Returns undefined for the id of another participant. */
export function transactionOf(branch: string, participant: string): string | undefined {
  const suffix = branchId("", participant);
  return branch.endsWith(suffix) ? branch.slice(0, -suffix.length) : undefined;
}

/** Calls a participant, and waits for it until `limit` ends. */
export function callParticipant<T>(
  limit: TimeLimit,
  name: string,
  method: (call: ParticipantCall) => Promise<T>,
): Promise<T> {
  limit.waitingFor = `participant ${name}`;
  return limit.race(() => method({ signal: limit.signal, timeoutMs: limit.call.timeoutMs }));
}

/** Throws INVALID unless every participant has a valid name and all four methods. */
export function requireParticipants(on: PrimitiveObject, participants: Participants): void {
  if (typeof participants !== "object" || participants === null || Array.isArray(participants))
    throw on.invalidValue("participants", participants, "Give them by name.");
  for (const [name, participant] of Object.entries<Participant | undefined>(participants)) {
    if (participantName.read(name) === undefined)
      throw on.invalid(`has a participant ${formatValue(name)}`, `Use ${participantName.accepts}.`);
    for (const method of ["prepare", "commit", "abort", "prepared"] as const)
      if (typeof participant?.[method] !== "function")
        throw on.invalid(
          `participant ${name} has no method ${method}`,
          "Give a participant, such as postgresParticipant(pool).",
        );
  }
}
