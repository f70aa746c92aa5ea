/**
 * Claims with an id and a deadline, for callers that cannot run a worker loop. This process keeps
 * nothing after a call has ended.
 *
 * Invariants:
 * - I1 A request for jobs is never abandoned. If the caller has gone meanwhile, its jobs are released.
 * - I2 A call that has waited leaves the idle workers before it ends, and passes on its wake-up.
 * - I3 No step waits for a long backlog of staged calls, during which claims would expire.
 * - I4 An outcome waits briefly for the extensions of its claim that carry progress or logs.
 */
import { QuorateError } from "../../../base/errors.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import { type CallOptions, TIMEOUT_MS } from "../../../contract/keyspace.ts";
import { isDuration } from "../../../contract/retry-options.ts";
import { processName } from "../../kit/worker/attempt-history.ts";
import { exceedsLimit } from "../../kit/records/batch.ts";
import { attemptMs, CallTime } from "../../kit/object/call-time.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { errorText, shortStack } from "../../kit/values/error-text.ts";
import { waitForKey } from "../../kit/object/follow.ts";
import { type PrimitiveObject, type Refused, waitForStaged } from "../../kit/object/object.ts";
import { closingOfHolds } from "../../kit/holds/enclosing.ts";
import { waitBounded } from "../../kit/holds/retry-release.ts";
import {
  asIndefinite,
  interruptionError,
  isTemporary,
  retryWhileWaiting,
} from "../../kit/object/retry-waiting.ts";
import { withoutUndefined } from "../../kit/object/results.ts";
import { parseWhen } from "../../kit/values/when.ts";
import { storedResult, tryValidate } from "../../kit/values/typed-values.ts";
import { failureOf, unstorableResult } from "../../kit/worker/outcome.ts";
import {
  parseSnooze,
  SNOOZE_OPTIONS,
  snoozeOf,
  type SnoozeOptions,
} from "../../kit/worker/snooze.ts";
import type {
  Claimed,
  ClaimMethods,
  ClaimOptions,
  CompleteOptions,
  QueueExtended,
  QueueExtendOptions,
  FailOptions,
  JobClaim,
  Settled,
} from "./claim-types.ts";
import {
  type CallerStep,
  claimEnd,
  type ClaimEnded,
  type ClaimRef,
  type Renewed,
  type Reported,
  type ReportStep,
  type Taken,
} from "./claim-steps.ts";
import { keepsResult } from "./claiming.ts";
import type { QueueDefinition } from "./definition.ts";
import { CALLER_SIGN, formatJobNumber, keys, LOG_LINES_MAX } from "./layout.ts";
import { queueSteps, queueTurns } from "./procedures.ts";
import { factsOf, progressOf } from "./running-job.ts";
import { CLAIM_MS_MIN, policyOf } from "./policy.ts";
import { type Define, PolicyCalls } from "./policy-calls.ts";
import { warnOfOtherPolicy } from "../../kit/records/stored-policy.ts";

/** The maximum number of jobs that one call claims. */
export const CLAIM_LIMIT_MAX = 100;
/** A claim or an outcome waits for at most this many of its queue's oldest staged calls. */
const STAGED_MAX = 1_000;
/** An outcome waits at most this long for extensions or staged calls, because its claim can expire meanwhile. */
const OUTCOME_WAIT_MS = 500;
/** A waiting call asks for no jobs in the last tenth of its `timeoutMs`, up to this long. */
const REPLY_MS_MAX = 250;
/** A claim id is the name of the job and the token. */
const CLAIM_ID = /^([a-k][0-9a-z]{1,11})-(\d{1,16})$/;

/** The end of a connection's unfinished extensions, by queue prefix and claim id (I4). */
class Extensions extends Map<string, Promise<unknown>> {}

type ClaimStep = CallerStep & { readonly do: "claim" };
type RenewStep = CallerStep & { readonly do: "renew" };
type Notes = Pick<RenewStep, "value" | "lines">;
type Outcome = Omit<ReportStep, keyof ClaimRef>;

export class Claims<T> extends PolicyCalls implements ClaimMethods<T> {
  readonly #on: PrimitiveObject;
  readonly #definition: QueueDefinition<unknown, T>;

  constructor(on: PrimitiveObject, definition: QueueDefinition<unknown, T>, define: Define) {
    super(on, definition, define);
    this.#on = on.unordered;
    this.#definition = definition;
  }

  async claim(options: ClaimOptions = {}): Promise<Claimed<T>> {
    const on = this.#on;
    const { clock } = on.layer;
    const closing = closingOfHolds(on.layer);
    const step = this.#claimStep(options);
    const { signal } = options;
    const time = new CallTime(clock, options, Infinity);
    const isStopped = (): boolean => signal?.aborted === true || closing.aborted;
    const refused = new Set<string>();
    // A further request must have time for its reply. Otherwise it could claim a job for nobody.
    const searchEndsAt = clock.monotonicMs() + (options.timeoutMs ?? TIMEOUT_MS) / 2;
    const searchesOn = (taken: Taken): boolean =>
      clock.monotonicMs() < searchEndsAt && mayHideMore(taken, refused);
    const { timeoutMs: callMs = Infinity } = options;
    const asksUntil = clock.monotonicMs() + callMs - Math.min(callMs / 10, REPLY_MS_MAX);
    const claimMs = step.claimMs ?? step.policy?.claimMs ?? 0;
    const takeMs = attemptMs(Math.min(options.timeoutMs ?? 0, claimMs));
    let mayBeIdle = false;
    try {
      for (let isFirst = true; !isStopped(); isFirst = false) {
        const leftMs = time.waitMs;
        if (time.hasTimedOut)
          throw time.timeoutError(on.object, `no ${on.itemName} is ready`, on.layer.keyspace);
        if (!isFirst && clock.monotonicMs() >= asksUntil) {
          if (leftMs <= 0) return { ok: true, jobs: [] };
          await sleep(clock, Math.ceil(leftMs), signal);
          continue;
        }
        const waits = time.waitMs > 0;
        mayBeIdle ||= waits;
        const take = async (): Promise<Taken> => {
          const timeoutMs = options.timeoutMs && time.requestTimeoutMs;
          if (on.layer.keyspace.sql !== undefined) await this.#awaitStaged({ signal, timeoutMs });
          return await this.#take({ ...step, waits }, Math.min(takeMs, time.requestTimeoutMs));
        };
        const taken = await retryWhileWaiting(on, time, signal, take);
        mayBeIdle = taken.pauseMs !== undefined;
        warnOfOtherPolicy(on, step.policy, taken.policy);
        const jobs = await this.#accept(taken);
        if (isStopped()) {
          await this.#releaseAll(jobs);
          break;
        }
        if (jobs.length > 0 || (!waits && !searchesOn(taken))) return { ok: true, jobs };
        if (taken.pauseMs !== undefined)
          await this.#sleep(step.waiter, Math.min(taken.pauseMs, time.waitMs), signal);
      }
      throw closing.aborted ? closing.reason : interruptionError(on, signal);
    } finally {
      if (mayBeIdle) await waitBounded(clock, this.#send({ ...step, want: 0 }));
    }
  }

  async extend(claimId: string, options: QueueExtendOptions = {}): Promise<QueueExtended> {
    requireCallOptions(this.#on.object, options, { claimMs: true, progress: true, logs: true });
    const { progress, logs } = options;
    if (logs !== undefined && !Array.isArray(logs))
      throw this.#on.invalidValue("logs", logs, "Give a list of strings.");
    const lines = logs?.slice(-LOG_LINES_MAX).map((line) => errorText(line));
    const value = progress === undefined ? undefined : progressOf(this.#on, progress);
    const { signal, timeoutMs } = options;
    const ref = this.#parse(claimId);
    const step = { do: "renew", ...ref, claimMs: this.#claimMsOf(options) } as const;
    const reply = await this.#renew(claimId, step, { value, lines }, { signal, timeoutMs });
    if (reply.is === "renewed") return { ok: true, expiresAt: dateOf(reply.until) };
    return this.#refusal(ref, reply);
  }

  #renew(claimId: string, step: RenewStep, notes: Notes, call: CallOptions): Promise<Renewed> {
    const sending = this.#send<Renewed>({ ...step, ...notes }, call).catch((error: unknown) =>
      QuorateError.is(error, "QUOTA") ? this.#send<Renewed>(step, call) : Promise.reject(error),
    );
    if (notes.value !== undefined || notes.lines !== undefined)
      this.#trackExtension(claimId, sending);
    return sending;
  }

  #extensionsOf(claimId: string): Promise<unknown> | undefined {
    return this.#on.layer.state.of(Extensions).get(this.#extensionKey(claimId));
  }

  #trackExtension(claimId: string, sending: Promise<unknown>): void {
    const key = this.#extensionKey(claimId);
    const ends = this.#on.layer.state.of(Extensions);
    const end: Promise<unknown> = Promise.allSettled([ends.get(key), sending]).then(
      () => ends.get(key) === end && ends.delete(key),
    );
    ends.set(key, end);
  }

  #extensionKey(claimId: string): string {
    return `${this.#on.layer.prefix}\n${this.#on.prefix}\n${claimId}`;
  }

  async complete(claimId: string, options: CompleteOptions = {}): Promise<Settled> {
    requireCallOptions(this.#on.object, options, { result: true });
    const stored = await storedResult("result", this.#definition.result, options.result);
    if ("problem" in stored) {
      if (this.#definition.result === undefined && !(await this.#keepsResult(claimId, options)))
        return await this.#report(claimId, { is: "done" }, options);
      return await this.#failForResult(claimId, stored.problem, options);
    }
    try {
      return await this.#report(claimId, { is: "done", ...stored }, options);
    } catch (error) {
      if (stored.value === undefined || !QuorateError.is(error, "TOO_LARGE")) throw error;
      if (!(await this.#keepsResult(claimId, options)))
        return await this.#report(claimId, { is: "done" }, options);
      return await this.#failForResult(claimId, "the result is too large", options);
    }
  }

  /** Fails a job whose result cannot be stored. Otherwise its claim would expire, and it would run again. */
  async #failForResult(claimId: string, problem: string, call: CallOptions): Promise<Settled> {
    const settled = await this.#report(claimId, failureOf(unstorableResult(problem)), call);
    if (!settled.ok) return settled;
    const remedy = `The attempt has failed. Fix the result or the schema before you retry the ${this.#on.itemName}.`;
    throw asIndefinite(this.#on.invalid(problem, remedy));
  }

  async fail(claimId: string, error: unknown, options: FailOptions = {}): Promise<Settled> {
    const on = this.#on;
    requireCallOptions(on.object, options, { stack: true, final: true, at: true, delayMs: true });
    const { stack = shortStack(error), final, at, delayMs } = options;
    const start = parseWhen(on.object, options);
    const retryAtMs = start.atMs;
    const retryAfterMs = delayMs === undefined ? undefined : start.delayMs;
    if (final === true && (at ?? delayMs) !== undefined)
      throw on.invalid("was given final and a time for the retry", "Give one of them.");
    const retry =
      (final ?? at ?? delayMs) === undefined ? undefined : { final, retryAtMs, retryAfterMs };
    const snooze = retry === undefined ? snoozeOf(error) : undefined;
    if (snooze !== undefined)
      return await this.#report(claimId, { is: "snoozed", snooze }, options);
    const outcome = { ...failureOf(error), stack: stack && errorText(stack), ...retry };
    return await this.#report(claimId, outcome, options);
  }

  async snooze(claimId: string, options: SnoozeOptions & CallOptions): Promise<Settled> {
    requireCallOptions(this.#on.object, options, SNOOZE_OPTIONS);
    const snooze = parseSnooze(this.#on.object, options);
    return await this.#report(claimId, { is: "snoozed", snooze }, options);
  }

  async release(claimId: string, options: CallOptions = {}): Promise<Settled> {
    requireCallOptions(this.#on.object, options, {});
    return await this.#report(claimId, { is: "release" }, options);
  }

  #claimStep(options: ClaimOptions): ClaimStep {
    const on = this.#on;
    requireCallOptions(on.object, options, { limit: true, claimMs: true, waitMs: true });
    const { limit: want = 1 } = options;
    if (!(Number.isInteger(want) && want >= 1 && want <= CLAIM_LIMIT_MAX))
      throw on.invalidValue("limit", want, `Give a whole number, 1 to ${CLAIM_LIMIT_MAX}.`);
    const policy = policyOf(this.#definition);
    const caller = { by: processName(on), waiter: id63(on.layer.entropy).toString(36) };
    const claimMs = this.#claimMsOf(options);
    return { do: "claim", ...caller, claimMs, want, policy, waits: false };
  }

  #claimMsOf({ claimMs }: QueueExtendOptions): number | undefined {
    if (claimMs === undefined || (isDuration(claimMs) && claimMs >= CLAIM_MS_MIN)) return claimMs;
    const remedy = `Give at least ${CLAIM_MS_MIN} milliseconds.`;
    throw this.#on.invalidValue("claimMs", claimMs, remedy);
  }

  /** Asks for fewer jobs if so many do not fit into one transaction, as on etcd. */
  async #take(step: ClaimStep, timeoutMs: number): Promise<Taken> {
    try {
      return await this.#send<Taken>(step, { timeoutMs });
    } catch (error) {
      if (step.want === 1 || !exceedsLimit(error)) throw error;
      return await this.#take({ ...step, want: Math.ceil(step.want / 2) }, timeoutMs);
    }
  }

  /** Returns the jobs whose payload matches the schema. The others wait for another worker. */
  async #accept({ jobs, tokenBase, at, claimMs }: Taken): Promise<readonly JobClaim<T>[]> {
    const claims = jobs.map(async (job): Promise<JobClaim<T>[]> => {
      const { name, lost = 0, timeoutMs, traceparent } = job;
      const facts = withoutUndefined(factsOf(job, tokenBase));
      const claimId = `${name}-${facts.token}`;
      const parsed = await tryValidate(this.#definition.payload, job.payload);
      if ("problem" in parsed) {
        const error = errorText(
          `the payload does not match the worker's schema: ${parsed.problem}`,
        );
        await waitBounded(this.#on.layer.clock, this.#report(claimId, { is: "refused", error }));
        return [];
      }
      return [
        {
          claimId,
          ...facts,
          payload: parsed.value,
          lostClaims: lost,
          expiresAt: dateOf(claimEnd(job, at, at + claimMs)),
          ...(timeoutMs !== undefined && { attemptTimeoutMs: timeoutMs }),
          ...(traceparent !== undefined && { traceparent }),
        },
      ];
    });
    return (await Promise.all(claims)).flat();
  }

  /** If a release fails, the claim expires instead. Neither uses up an attempt. */
  async #releaseAll(jobs: readonly JobClaim<T>[]): Promise<void> {
    const releases = jobs.map(({ claimId }) => this.release(claimId));
    await waitBounded(this.#on.layer.clock, Promise.allSettled(releases));
  }

  /** Waits until the waiter is woken, or for `waitMs`. The next request reports an outage. */
  async #sleep(waiter: string, waitMs: number, signal: AbortSignal | undefined): Promise<void> {
    const key = this.#on.key(keys.idle(CALLER_SIGN + waiter));
    const options = { waitMs: Math.max(0, waitMs), signal };
    await waitForKey(this.#on, key, options, (kv) => kv === undefined || undefined).catch(
      (error: unknown) => {
        if (!isTemporary(error)) throw error;
      },
    );
  }

  async #keepsResult(claimId: string, { signal, timeoutMs }: CallOptions): Promise<boolean> {
    const name = `#${this.#parse(claimId).job}`;
    const step = { do: "look", name, omitsPayload: true, prefix: this.#on.prefix } as const;
    const reply = await this.#on.urgent.step(queueSteps, step, { signal, timeoutMs });
    return reply.is === "found" && keepsResult(reply.found.job);
  }

  async #report(claimId: string, outcome: Outcome, call: CallOptions = {}): Promise<Settled> {
    const ref = this.#parse(claimId);
    const { signal } = call;
    const { clock, keyspace } = this.#on.layer;
    const time = new CallTime(clock, call, Infinity);
    const extensions = this.#extensionsOf(claimId);
    const waitMs = Math.min(OUTCOME_WAIT_MS, Math.ceil(time.requestTimeoutMs / 2));
    const extended = extensions && waitBounded(clock, extensions, waitMs, signal);
    // The step itself reports an outage or an abort.
    if (keyspace.sql !== undefined)
      await this.#awaitStaged({ signal, timeoutMs: waitMs }).catch(() => {});
    if (extended) await extended;
    const timeoutMs = call.timeoutMs && time.requestTimeoutMs;
    const step = { do: "report", ...ref, ...outcome } as const;
    const reply = await this.#send<Reported>(step, { signal, timeoutMs });
    if (reply.is === "ok") return { ok: true, duplicate: reply.duplicate };
    const reason = reply.reason === "timeout" ? "lost" : reply.reason;
    return { ...this.#refusal(ref, reply), reason };
  }

  #parse(claimId: string): ClaimRef {
    const [, job, token] = (typeof claimId === "string" && CLAIM_ID.exec(claimId)) || [];
    if (job !== undefined && Number.isSafeInteger(Number(token)))
      return { job, token: Number(token) };
    const remedy = `Give the claimId of a ${this.#on.itemName} that claim has returned.`;
    throw this.#on.invalid(`claimId is ${formatValue(claimId).slice(0, 80)}`, remedy);
  }

  #refusal({ job }: ClaimRef, { reason, why = "" }: ClaimEnded): Refused<typeof reason> {
    const what = {
      lost: "is no longer held by this claim",
      "not-found": "has ended and was deleted",
      cancelled: `was cancelled: ${why}`,
      timeout: `${why}, so this attempt has failed`,
    }[reason];
    return { ok: false, reason, why: `${this.#on.itemName} ${formatJobNumber(job)} ${what}` };
  }

  #awaitStaged(call: CallOptions): Promise<unknown> {
    return waitForStaged(this.#on, call, { ...this.#on.inSql, onlyFirst: STAGED_MAX });
  }

  #send<R>(step: CallerStep, options?: CallOptions): Promise<R> {
    const on = step.do === "claim" ? this.#on : this.#on.urgent;
    return on.step(queueTurns, { ...step, prefix: on.prefix }, options) as Promise<R>;
  }
}

/**
 * Reports whether more jobs may be ready, although this step gave the caller none. Adds the step's
 * jobs to `refused`. Returns false if one is already there, so that the search cannot loop forever.
 */
function mayHideMore({ jobs, isCutShort }: Taken, refused: Set<string>): boolean {
  if (jobs.length === 0) return isCutShort === true;
  return jobs.every(({ name }) => !refused.has(name) && refused.add(name));
}
