/**
 * A queue as the source of the kit's worker loop. One request per turn carries the reports of all
 * jobs and claims new ones.
 *
 * Invariants:
 * - I1 A worker whose claims have expired continues under a new name, so that a delayed turn of the
 *   old name has no effect.
 * - I2 After a lost reply, the worker fetches the jobs that the turn may have claimed.
 * - I3 Failed attempts cannot keep a full store from draining. If there is no room to record one
 *   that is not the last, its job is released instead.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { epochOf } from "../../../contract/epoch.ts";
import {
  type CallOptions,
  HEARTBEAT,
  type Keyspace,
  SPARE,
  TIMEOUT_MS,
} from "../../../contract/keyspace.ts";
import { bulkOf, uploadMs } from "../../../contract/send-window.ts";
import { exactBulk } from "../../../contract/spare.ts";
import { hasLostTooMany, processName } from "../../kit/attempt-history.ts";
import { RENEW_SHARE } from "../../kit/claim.ts";
import { followRange } from "../../kit/follow.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { validateWithSchema } from "../../kit/standard-schema.ts";
import { warnOfFullStore } from "../../kit/warn.ts";
import type * as kit from "../../kit/work-source.ts";
import { ClaimRoom } from "./claim-room.ts";
import type { ClaimedJob } from "./claiming.ts";
import type { QueueDefinition, QueueOptions } from "./definition.ts";
import { formatJobId, keys, maxAttemptsOf, partText, ranges } from "./layout.ts";
import { queueSideCalls, queueTurns, type SideCalls } from "./procedures.ts";
import { type JobData, type JobTask, prepareRun, type RunningJob } from "./running-job.ts";
import { Replacements } from "./replacements.ts";
import type { Report } from "./reports.ts";
import { IDLE_TURN_MS, type TurnResult, type WorkerStep } from "./turn.ts";
import { applyDefaults, type DefinedPolicy, policyOf, type QueuePolicy } from "./policy.ts";
import { warnOfOtherPolicy } from "../../kit/stored-policy.ts";

type Request = kit.TurnRequest<JobTask, JobData>;
type End = Request["reports"][number];

/** How long a worker takes no jobs after a full store has refused its turn. */
const FULL_PAUSE_MS = 1_000;
/** Outcomes are handed over after they have lost for this long. Small ones may still win in a pause. */
const HAND_OVER = {
  largeBytes: 8 << 10,
  largeMs: 1_000,
  smallMs: 4_000,
  waitMs: 500,
  renewsEveryMs: 200,
  laterMax: 64,
  bytesMax: 256 << 10,
};
const NOTHING: kit.Traffic = { up: 0, down: 0 };
const SMALL: kit.Moves = { failedForGood: NOTHING, other: NOTHING };
const SMALL_KEPT: kit.Moves = { ...SMALL, done: NOTHING };

/** Takes turns for any primitive whose work is stored as jobs. `J` is the handler's argument. */
export abstract class JobSource<J> implements kit.WorkSource<JobTask, J, JobData> {
  /** The policy that was in force at the latest turn, without the override. */
  protected policy: QueuePolicy;
  protected abstract readonly sideCalls: SideCalls;
  readonly #ownPolicy: DefinedPolicy | undefined;
  readonly idleKey: Bytes;
  readonly watches: readonly ((signal: AbortSignal) => Promise<void>)[] = [
    (signal) => this.#watchCancellations(signal),
  ];
  readonly #on: PrimitiveObject;
  readonly #events: kit.WorkerEvents<JobTask>;
  readonly #room: ClaimRoom;
  /** Cancellation reasons by job name, including the jobs of other workers. */
  readonly #cancelled = new Map<string, string>();
  /** When each outcome was first sent in a turn that lost, by the monotonic clock. */
  readonly #reportedAt = new WeakMap<JobTask, number>();
  readonly #handedOver = new WeakSet<JobTask>();
  /** The tasks whose outcomes were in a turn that a full store refused. */
  readonly #withoutRoom = new WeakSet<JobTask>();
  /** False while no held task is in `#withoutRoom`, so that a usual turn need not look. */
  #wasRefused = false;
  /** All names of this worker start with its id, so that one watch covers them. */
  readonly #id: string;
  #names = 0;
  #name = "";
  #turn = 0;
  /** True once a turn of this name has succeeded. */
  #isRegistered = false;
  /** True if the backend may have applied a turn whose reply never arrived. */
  #isReplyLost = false;
  /** The epoch of the last turn. If the store has lost a report, the worker must fetch that claim again. */
  #epoch: number;
  #restMs: number | undefined;
  readonly #endRest = (): void => this.#events.flush();

  constructor(
    on: PrimitiveObject,
    definition: QueueOptions<never>,
    events: kit.WorkerEvents<JobTask>,
  ) {
    [this.#on, this.#ownPolicy, this.#events] = [on, policyOf(definition), events];
    this.policy = applyDefaults(on.prefix, this.#ownPolicy);
    this.#room = new ClaimRoom(on.layer, () => events.flush());
    this.#id = `${id63(on.layer.entropy).toString(36)}.`;
    this.idleKey = on.key(keys.idle(this.#id));
    this.#epoch = epochOf(on.layer);
    this.#rename();
  }

  get shortClaimMs(): number {
    return this.policy.shortClaimMs;
  }

  get claimMs(): number {
    return this.policy.claimMs;
  }

  abstract prepare(
    task: JobTask,
    signal: () => AbortSignal,
    onProgress: (progress: Report) => void,
  ): Promise<kit.Prepared<J, JobData> | { readonly problem: string }>;

  protected abstract call(step: WorkerStep, options: CallOptions): Promise<TurnResult>;

  /** Lets a primitive replace the label and the policies of a task. */
  protected describe(task: JobTask): JobTask {
    return task;
  }

  /** `bulk` is that of the payload. Call it before the handler, which can change the payload. */
  protected movesOf(job: ClaimedJob, bulk: number): kit.Moves {
    const { payloadBytes, hasResult } = job;
    if (bulk === 0) return hasResult ? SMALL_KEPT : SMALL;
    const inline = payloadBytes === undefined ? exactBulk(job.payload, bulk) : 0;
    return {
      done: { up: hasResult ? inline : 0, down: inline },
      failedForGood: { up: inline, down: inline },
      other: { up: 0, down: inline },
    };
  }

  async turn(request: Request): Promise<kit.TurnReply<JobTask>> {
    const [{ itemName }, worker] = [this.#on, this.#name];
    this.#restMs = this.#on.layer.clock.rest?.(this.#endRest);
    let full: QuorateError | undefined;
    const want = this.#room.fit(request.want, request.bulkMax);
    const isIdle = request.busyMs === undefined && request.reports.length === 0;
    const send = (payloadMax: number | undefined, share: number): Promise<TurnResult> => {
      const timeoutMs = Math.max(request.timeoutMs, share * this.claimMs);
      const fitted = { ...request, want, timeoutMs };
      return this.#send(fitted, false, payloadMax).catch((error: unknown) => {
        if (!QuorateError.is(error, "QUOTA")) throw error;
        full = error;
        for (const { task } of request.reports) this.#withoutRoom.add(task);
        this.#wasRefused = true;
        return this.#send(fitted, true, payloadMax);
      });
    };
    const reply = await this.#room.turn(this.#isReplyLost ? 1 : want, isIdle, send);
    this.#isReplyLost &&= reply.is === "claimed" && reply.hasMetLarge === true;
    if (reply.is !== "claimed") {
      this.#rename();
      // There was no room to register this worker. Without the error, it would try again at once.
      if (full !== undefined && request.held().length === 0) throw full;
      return { is: "lost" };
    }
    if (full !== undefined) warnOfFullStore(this.#on, "a worker", full);
    // Turns must also renew the claims that the worker has yet to fetch.
    const idleTurnMs = this.#isReplyLost
      ? this.claimMs * RENEW_SHARE
      : Math.max(IDLE_TURN_MS, (this.#restMs ?? 0) * RENEW_SHARE);
    const { tokenBase, idleSince, paused, mustDrain, pauseMs = idleTurnMs } = reply;
    const taskOf = (job: ClaimedJob): JobTask => {
      const { name, attempt, attempts, lost = 0, aloneMs, claimIsStart = reply.hasRate } = job;
      const [id, bulk] = [formatJobId(name, job), bulkOf(job.payload)];
      return this.describe({
        job,
        id,
        attempt,
        lost,
        resets: job.resets,
        worker,
        tokenBase,
        bulk,
        moves: this.movesOf(job, bulk),
        // Job numbers start again if the queue is deleted or a backup is restored.
        // An edited job is other work, so a handler of its old payload must not get its claim.
        key: `${name} ${job.addedAt} ${job.salt} ${job.editedAt}`,
        label: `${itemName} ${id}`,
        fields: { tenant: partText(job.tenant), key: partText(job.key) },
        lastAttempt: maxAttemptsOf(job),
        isLastClaim: aloneMs !== undefined && hasLostTooMany(lost + 1, attempts),
        timeoutMs: job.timeoutMs,
        addedAt: job.addedAt,
        traceparent: job.traceparent,
        tracedAt: job.addedAt,
        aloneMs,
        claimIsStart,
        cancelled: this.#cancelled.get(name),
      });
    };
    const tasks = reply.jobs.map(taskOf);
    const failures = reply.failures?.map(({ notice, job, ...rest }) => ({
      ...rest,
      id: notice,
      task: taskOf(job),
    }));
    const willBeWoken = idleSince !== undefined || this.#room.isWaiting;
    const pollInMs = full ? FULL_PAUSE_MS : willBeWoken ? pauseMs : 0;
    const isPaused =
      paused && (({ job }: JobTask) => paused === true || paused.includes(job.tenant ?? ""));
    const awaitsRoom = reply.hasMetLarge;
    return { is: "ok", tasks, failures, idleSince, isPaused, mustDrain, awaitsRoom, pollInMs };
  }

  async renew(timeoutMs: number, longMs?: number, via?: Keyspace): Promise<boolean> {
    const claim =
      longMs === undefined ? { claimMs: this.claimMs } : { claimMs: longMs, isLong: true };
    const step = { prefix: this.#on.prefix, worker: this.#name, ...claim };
    const options = { timeoutMs, [SPARE]: via };
    return (await this.#on.renewing.step(this.sideCalls.heartbeats, step, options)) > 0;
  }

  async #send(request: Request, isFull: boolean, payloadMax?: number): Promise<TurnResult> {
    const [on, worker, { bulkMax, busyMs, leaves, timeoutMs }] = [this.#on, this.#name, request];
    const progress = isFull ? [] : (request.progress as readonly Report[]);
    const outcomes = request.reports.map((each) => reportOf(each, worker, isFull));
    // The unanswered turn may already have claimed as many jobs as the worker can run.
    const want = this.#isReplyLost || isFull ? 0 : request.want;
    const [by, policy, restMs] = [processName(on), this.#ownPolicy, this.#restMs];
    const isPassing = request.spare && true;
    const lacksRoom = this.#lacksRoom(request, isFull) || undefined;
    const step = {
      worker,
      by,
      policy,
      restMs,
      want,
      bulkMax,
      busyMs,
      leaves,
      isPassing,
      lacksRoom,
    };
    const notices = { told: request.told, wantsFailures: request.wantsFailures && !isFull };
    const [turn, reports] = [++this.#turn, [...progress, ...outcomes]];
    const order = { turn, mayPassFirst: turn > 1 && !this.#isRegistered ? true : undefined };
    const whole = { do: "turn", ...step, ...notices, ...order, reports, payloadMax } as const;
    const [{ signal, spare, heartbeat }, sentAt] = [request, on.layer.clock.monotonicMs()];
    const call = { signal, timeoutMs, [SPARE]: spare };
    const send = async (mayHaveCommitted: boolean): Promise<boolean> => {
      for (const { task } of request.reports)
        if (!this.#reportedAt.has(task)) this.#reportedAt.set(task, sentAt);
      const hasRenewed = await heartbeat(mayHaveCommitted);
      return (!mayHaveCommitted && (await this.#handOver(request, worker))) || hasRenewed;
    };
    const options = { ...call, [HEARTBEAT]: { send, mayPause: true } };
    const reply = await this.call(whole, options).catch((error: unknown) => {
      // A stopped worker has no time to look for claims that its turn cannot have made.
      const mayClaim = !request.isStopped || turn === 1;
      this.#isReplyLost ||= mayClaim && (!QuorateError.is(error) || error.outcome === "indefinite");
      // The backend registers a worker only in turn 1.
      if (turn === 1 && !this.#isReplyLost) this.#turn = 0;
      throw error;
    });
    if (reply.is !== "claimed") return reply;
    this.#isRegistered = true;
    this.policy = applyDefaults(on.prefix, reply.policy ?? policy);
    warnOfOtherPolicy(on, policy, reply.policy);
    this.#isReplyLost ||= this.#epoch !== epochOf(on.layer);
    this.#epoch = epochOf(on.layer);
    if (!this.#isReplyLost) return reply;
    // If the unanswered turn is still in flight, the backend will ignore it after this newer one.
    const knows = Object.fromEntries(request.held().map(({ job }) => [job.name, job.claim]));
    const known = { worker, knows, payloadMax, isStopped: request.isStopped };
    const claims = await this.call({ do: "claims", ...known }, call);
    const { failures, paused, hasRate, mustDrain } = reply;
    return claims.is === "claimed" ? { ...claims, failures, paused, hasRate, mustDrain } : claims;
  }

  /** Reports whether refused outcomes remain after this turn, or the turn releases their jobs (I3). */
  #lacksRoom({ held, reports }: Request, isFull: boolean): boolean {
    const refused = this.#wasRefused ? held().filter((task) => this.#withoutRoom.has(task)) : [];
    this.#wasRefused = refused.length > 0;
    const isStored = (task: JobTask): boolean =>
      !isFull && reports.some((end) => end.task === task);
    return !refused.every(isStored);
  }

  /** Returns true if it has handed over any outcome. Never rejects. See `hand-over.ts`. */
  async #handOver(request: Request, worker: string): Promise<boolean> {
    const [on, { prefix, layer }] = [this.#on.unordered.urgent, this.#on];
    const mayGo = ({ task, outcome: { is } }: End): boolean =>
      (is === "done" || is === "failed") && task.worker === worker && !this.#handedOver.has(task);
    const bulkOfEnd = ({ task, outcome }: End): number =>
      bulkOf(outcome) + (task.moves?.done?.up ?? 0);
    const ends = request.reports.filter(mayGo);
    let bulk = ends.reduce((sum, each) => sum + bulkOfEnd(each), 0);
    const since = Math.min(
      ...request.reports.map(({ task }) => this.#reportedAt.get(task) ?? Infinity),
    );
    const afterMs = bulk >= HAND_OVER.largeBytes ? HAND_OVER.largeMs : HAND_OVER.smallMs;
    if (layer.clock.monotonicMs() < since + afterMs) return false;
    // The later outcomes would lose too, and this turn may keep them waiting.
    // A failure stays, because the notice of a final one must reach the turn that reports it.
    const later = request.later().filter((each) => each.outcome.is === "done" && mayGo(each));
    for (const each of later.slice(0, HAND_OVER.laterMax)) {
      if (bulk + bulkOfEnd(each) > HAND_OVER.bytesMax) continue;
      bulk += bulkOfEnd(each);
      ends.push(each);
    }
    if (ends.length === 0) return false;
    const options = { timeoutMs: TIMEOUT_MS + uploadMs(bulk), [SPARE]: request.spare };
    const calls = ends.map((end) => {
      const { name: job } = end.task.job;
      const progress = (request.progress as readonly Report[]).filter((each) => each.job === job);
      const step = { prefix, worker, job, reports: [...progress, reportOf(end, worker, false)] };
      this.#handedOver.add(end.task);
      return on
        .step(this.sideCalls.handOvers, step, options)
        .catch(() => this.#handedOver.delete(end.task));
    });
    // Without a pause, the turn would upload the outcomes again before another client has seen them.
    const ended = new AbortController();
    void Promise.all(calls)
      .then(() => sleep(layer.clock, HAND_OVER.waitMs))
      .then(() => ended.abort());
    while (!ended.signal.aborted) {
      await sleep(layer.clock, HAND_OVER.renewsEveryMs, ended.signal);
      await request.heartbeat(false);
    }
    return true;
  }

  #rename(): void {
    this.#name = this.#id + this.#names++;
    [this.#turn, this.#isRegistered] = [0, false];
  }

  async #watchCancellations(signal: AbortSignal): Promise<void> {
    const { length } = this.#on.withNamespace(this.#on.key(ranges.cancelled));
    for await (const update of followRange(this.#on.unordered, ranges.cancelled, { signal })) {
      if (update.kind === "current") this.#cancelled.clear();
      if (this.#epoch !== epochOf(this.#on.layer)) this.#events.flush();
      const events =
        update.kind === "changes" ? update.events : update.kvs.map((kv) => ({ kind: "put", kv }));
      for (const { kind, kv } of events) {
        const [name, reason] = [kv.key.slice(length), text(kv.value)];
        if (kind === "delete") this.#cancelled.delete(name);
        else {
          this.#cancelled.set(name, reason);
          this.#events.cancel((task) => task.job.name === name, reason);
        }
      }
    }
  }
}

function reportOf({ task, outcome }: End, worker: string, isFull: boolean): Report {
  const { name: job, claim } = task.job;
  const old = task.worker === worker ? undefined : task.worker;
  if (outcome.is === "done") {
    const { value, changes } = outcome.data ?? {};
    return { job, claim, worker: old, is: "done", value, changes };
  }
  const isFinal =
    outcome.is === "failed" && (outcome.final === true || task.attempt >= task.lastAttempt);
  if (isFull && !isFinal) return { job, claim, worker: old, is: "release" };
  return { job, claim, worker: old, retry: task.retry, ...outcome };
}

export class QueueSource<T> extends JobSource<RunningJob<T>> {
  protected readonly sideCalls: SideCalls = queueSideCalls;
  readonly #on: PrimitiveObject;
  readonly #definition: QueueDefinition<unknown, T>;
  readonly #replacements: Replacements | undefined;

  constructor(
    on: PrimitiveObject,
    definition: QueueDefinition<unknown, T>,
    events: kit.WorkerEvents<JobTask>,
  ) {
    super(on, definition, events);
    [this.#on, this.#definition] = [on, definition];
    // The messages of an outbox cannot be replaced.
    if (on.layer.keyspace.sql !== undefined && on.itemName === "job")
      this.#replacements = new Replacements(on);
  }

  protected call(step: WorkerStep, options: CallOptions): Promise<TurnResult> {
    const given = { ...step, prefix: this.#on.prefix };
    const send = (sent: typeof given): Promise<TurnResult> =>
      this.#on.unordered.urgent.step(queueTurns, sent, options) as Promise<TurnResult>;
    if (given.do !== "turn" || given.want === 0 || !this.#replacements) return send(given);
    return this.#replacements.turn(this.claimMs, (stopsAtId) => send({ ...given, stopsAtId }));
  }

  async prepare(
    task: JobTask,
    signal: () => AbortSignal,
    onProgress: (progress: Report) => void,
  ): Promise<kit.Prepared<RunningJob<T>, JobData> | { readonly problem: string }> {
    const parsed = await validateWithSchema(this.#definition.payload, task.job.payload);
    if ("problem" in parsed)
      return { problem: `the payload does not match the worker's schema: ${parsed.problem}` };
    const typed = { payload: parsed.value, resultSchema: this.#definition.result };
    return prepareRun(this.#on, task, typed, signal, onProgress);
  }
}
