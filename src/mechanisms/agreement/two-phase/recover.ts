/**
 * Finishes the transactions that their coordinators left behind. Each participant is recovered by
 * itself, so one that is down delays no other.
 *
 * Invariants:
 * - I1 Recovery touches a participant only after a step has returned a final decision.
 * - I2 Recovery asks the participant what is prepared, and does not rely on the records alone. A
 *   paused coordinator can prepare after its transaction was aborted and its record deleted.
 */
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { sleep } from "../../../base/ports/clock.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { warn } from "../../kit/object/warn.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { asIndefinite } from "../../kit/object/retry-waiting.ts";
import { TimeLimit } from "../time-limit.ts";
import { lostDecision, readInDoubt } from "./in-doubt.ts";
import {
  branchId,
  callParticipant,
  transactionOf,
  type Participant,
  type ParticipantCall,
  type Participants,
} from "./participant.ts";
import { type Decision, transactionId, twoPhaseSteps } from "./procedures.ts";

/** Recovery shares a participant's connections with the user's own work. */
const AT_ONCE = 4;

/** How many commits and aborts recovery sent to participants. */
export interface Recovered {
  readonly committed: number;
  readonly aborted: number;
}

export interface RecoveryOptions {
  /** Ends recovery. Closing the connection does so too. */
  readonly signal?: AbortSignal | undefined;
  /** The pause between two passes, in ms. Default: 1,000. */
  readonly everyMs?: number | undefined;
}

/** Makes one pass over every participant. Throws the first error after all passes have ended. */
export async function recover(
  on: PrimitiveObject,
  participants: Participants,
  options: CallOptions,
): Promise<Recovered> {
  const passes = Object.entries(participants).map(([name, participant]) =>
    new Recovery(on, name, participant, options).pass(),
  );
  await Promise.allSettled(passes);
  const applied = await Promise.all(passes).catch((error: unknown) => {
    throw asIndefinite(error);
  });
  const count = (decision: Decision): number =>
    applied.flat().filter((each) => each === decision).length;
  return { committed: count("commit"), aborted: count("abort") };
}

/** Repeats the pass of each participant until `signal` aborts or the connection closes. */
export async function keepRecovering(
  on: PrimitiveObject,
  participants: Participants,
  { signal: given, everyMs = 1_000 }: RecoveryOptions,
): Promise<void> {
  const { layer } = on;
  const { signal, stop } = layer.anySignal([given, layer.closing]);
  const repeat = async ([name, participant]: readonly [string, Participant]): Promise<void> => {
    const recovery = new Recovery(on, name, participant, { signal });
    const backoff = new Backoff(layer);
    const logger = layer.logger ?? layer.standardError;
    for (let isFailing = false; !signal.aborted;) {
      try {
        await recovery.pass();
        if (isFailing) logger?.warn(`${on.object}: recovery of participant ${name} works again`);
        isFailing = false;
        backoff.reset();
      } catch (error) {
        if (!isFailing && !signal.aborted)
          warn(on, `recovery of participant ${name} failed, and keeps trying`, error, logger);
        isFailing = true;
      }
      await sleep(layer.clock, Math.max(everyMs, isFailing ? backoff.nextMs() : 0), signal);
    }
  };
  await Promise.all(Object.entries(participants).map(repeat)).finally(stop);
}

/** The recovery of one participant. `options` apply to each request. */
class Recovery {
  readonly #on: PrimitiveObject;
  readonly #name: string;
  readonly #participant: Participant;
  readonly #options: CallOptions;

  constructor(on: PrimitiveObject, name: string, participant: Participant, options: CallOptions) {
    this.#on = on;
    this.#name = name;
    this.#participant = participant;
    this.#options = options;
  }

  /** Returns the decisions that it applied. A transaction that fails does not stop the others. */
  async pass(): Promise<readonly Decision[]> {
    const prepared = await this.#call((call) => this.#participant.prepared(call));
    const { found } = await readInDoubt(this.#on, this.#options);
    const waiting = found.filter(({ waitingFor }) => waitingFor.includes(this.#name));
    const ids = [
      ...prepared.map((id) => transactionOf(id, this.#name)),
      ...waiting.map(({ id }) => id),
    ];
    const valid = new Set(ids.flatMap((id) => transactionId.read(id) ?? []));
    const all = [...valid];
    const finishing: Promise<Decision | undefined>[] = [];
    for (let at = 0; at < all.length; at += AT_ONCE) {
      const some = all.slice(at, at + AT_ONCE).map((id) => this.#finish(id));
      finishing.push(...some);
      await Promise.allSettled(some);
    }
    return (await Promise.all(finishing)).filter((decision) => decision !== undefined);
  }

  async #finish(id: string): Promise<Decision | undefined> {
    const [on, name, options] = [this.#on, this.#name, this.#options];
    const { prefix } = on;
    const { decision } = await on.step(
      twoPhaseSteps,
      { do: "recover", prefix, id, participant: name },
      options,
    );
    if (decision === undefined) return undefined;
    const branch = branchId(id, name);
    if (decision !== "unknown")
      await this.#call((call) => this.#participant[decision](branch, call));
    else if ((await this.#call((call) => this.#participant.prepared(call))).includes(branch))
      throw lostDecision(on, id);
    await on.step(
      twoPhaseSteps,
      { do: "settle", prefix, id, decision, participants: [name] },
      options,
    );
    return decision === "unknown" ? undefined : decision;
  }

  async #call<T>(method: (call: ParticipantCall) => Promise<T>): Promise<T> {
    try {
      return await TimeLimit.run(this.#on, this.#options, (limit) =>
        callParticipant(limit, this.#name, method),
      );
    } catch (error) {
      if (QuorateError.is(error)) throw error;
      const what = `participant ${this.#name} failed: ${errorText(error)}`;
      const remedy = "Recover again when the participant works.";
      throw fail("UNAVAILABLE", { object: this.#on.object, what, remedy }, error);
    }
  }
}
