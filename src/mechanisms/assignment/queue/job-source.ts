/**
 * The source of the kit's worker loop, for every primitive whose work is stored as jobs. One request
 * per turn carries the reports of all jobs and claims new ones.
 *
 * Invariants:
 * - I1 A worker whose claims have expired continues under a new name, so that a delayed turn of the
 *   old name has no effect.
 * - I2 After a lost reply, the worker fetches the jobs that the turn may have claimed.
 * - I3 Failed attempts cannot keep a full store from draining. If there is no room to record one
 *   that is not the last, its job is released instead.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { hasLostTooMany, processName } from "../../kit/worker/attempt-history.ts";
import type { BatchProcedure } from "../../kit/records/batch.ts";
import { RENEW_SHARE } from "../../kit/holds/claim.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { warnOfOtherPolicy } from "../../kit/records/stored-policy.ts";
import { warnOfFullStore } from "../../kit/object/warn.ts";
import type * as kit from "../../kit/worker/work-source.ts";
import { Cancellations } from "./cancellations.ts";
import type { ClaimedJob } from "./claiming.ts";
import type { QueueOptions } from "./definition.ts";
import { formatJobId, keys, maxAttemptsOf, partText } from "./layout.ts";
import { applyDefaults, type DefinedPolicy, policyOf, type QueuePolicy } from "./policy.ts";
import type { Report } from "./reports.ts";
import type { JobData, JobTask } from "./running-job.ts";
import { IDLE_TURN_MS, type TurnResult, type WorkerStep } from "./turn.ts";
import type { Heartbeat } from "./worker-records.ts";

type Request = kit.TurnRequest<JobTask, JobData>;
type Claimed = TurnResult & { readonly is: "claimed" };

/** How long a worker takes no jobs after a full store has refused its turn. */
const FULL_PAUSE_MS = 1_000;

/** `J` is the handler's argument. */
export abstract class JobSource<J> implements kit.WorkSource<JobTask, J, JobData> {
  readonly idleKey: Bytes;
  readonly watches: readonly ((signal: AbortSignal) => Promise<void>)[] = [
    (signal) => this.#cancellations.watch(signal),
  ];
  /** The policy that was in force at the latest turn, without the override. */
  protected policy: QueuePolicy;
  protected abstract readonly heartbeats: BatchProcedure<Heartbeat, boolean>;
  readonly #on: PrimitiveObject;
  readonly #ownPolicy: DefinedPolicy | undefined;
  readonly #cancellations: Cancellations;
  readonly #flush: () => void;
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
  /** The tasks whose outcomes were in a turn that a full store refused. */
  #withoutRoom = new Set<JobTask>();
  /** In virtual time, how long nothing else will happen. An idle worker need not take turns meanwhile. */
  #restMs: number | undefined;

  constructor(
    on: PrimitiveObject,
    definition: QueueOptions<never>,
    events: kit.WorkerEvents<JobTask>,
  ) {
    this.#on = on;
    this.#ownPolicy = policyOf(definition);
    this.#flush = () => events.flush();
    this.policy = applyDefaults(on.prefix, this.#ownPolicy);
    this.#id = `${id63(on.layer.entropy).toString(36)}.`;
    this.idleKey = on.key(keys.idle(this.#id));
    this.#epoch = epochOf(on.layer);
    this.#cancellations = new Cancellations(on, {
      onCancelled: (name, reason) => events.cancel((task) => task.job.name === name, reason),
      onUpdate: () => {
        if (this.#epoch !== epochOf(on.layer)) events.flush();
      },
    });
    this.#rename();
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

  whyCancelled(task: JobTask): string | undefined {
    return this.#cancellations.reasonOf(task.job.name);
  }

  renew(timeoutMs: number): Promise<boolean> {
    const step = { prefix: this.#on.prefix, worker: this.#name, claimMs: this.claimMs };
    return this.#on.renewing.step(this.heartbeats, step, { timeoutMs });
  }

  async turn(request: Request): Promise<kit.TurnReply<JobTask>> {
    this.#restMs = this.#on.layer.clock.rest?.(this.#flush);
    let full: QuorateError | undefined;
    let reply: TurnResult;
    try {
      reply = await this.#send(request, false);
    } catch (error) {
      if (!QuorateError.is(error, "QUOTA")) throw error;
      full = error;
      for (const { task } of request.reports) this.#withoutRoom.add(task);
      reply = await this.#send(request, true);
    }
    if (reply.is === "lost") {
      this.#rename();
      // There was no room to register this worker. Without the error, it would try again at once.
      if (full !== undefined && request.held().length === 0) throw full;
      return reply;
    }
    if (full !== undefined) warnOfFullStore(this.#on, "a worker", full);

    const { idleSince, paused, mustDrain } = reply;
    return {
      is: "ok",
      tasks: reply.jobs.map((job) => this.#taskOf(job, reply)),
      failures: reply.failures?.map(({ notice, job, ...rest }) => ({
        ...rest,
        id: notice,
        task: this.#taskOf(job, reply),
      })),
      idleSince,
      isPaused: paused && (({ job }) => paused === true || paused.includes(job.tenant ?? "")),
      mustDrain,
      pollInMs: full === undefined ? this.#pollInMs(reply) : FULL_PAUSE_MS,
    };
  }

  #pollInMs({ idleSince, pauseMs, mustDrain }: Claimed): number {
    if (idleSince === undefined) return 0;
    const waitMs = pauseMs ?? Math.max(IDLE_TURN_MS, (this.#restMs ?? 0) * RENEW_SHARE);
    // A job that waits to run alone here is kept from other workers for one claim after each turn.
    return mustDrain === true ? Math.min(waitMs, this.claimMs * RENEW_SHARE) : waitMs;
  }

  #taskOf(job: ClaimedJob, { tokenBase, hasRate }: Claimed): JobTask {
    const { name, attempt, attempts, lost = 0, aloneMs } = job;
    const id = formatJobId(name, job);
    return this.describe({
      job,
      id,
      attempt,
      lost,
      snoozes: job.snoozes,
      resets: job.resets,
      worker: this.#name,
      tokenBase,
      // Job numbers start again if the queue is deleted or a backup is restored.
      // An edited job is other work, so a handler of its old payload must not get its claim.
      key: `${name} ${job.addedAt} ${job.salt} ${job.editedAt}`,
      label: `${this.#on.itemName} ${id}`,
      fields: { tenant: partText(job.tenant), key: partText(job.key) },
      lastAttempt: maxAttemptsOf(job),
      isLastClaim: aloneMs !== undefined && hasLostTooMany(lost + 1, attempts),
      timeoutMs: job.timeoutMs,
      addedAt: job.addedAt,
      traceparent: job.traceparent,
      tracedAt: job.addedAt,
      aloneMs,
      claimIsStart: job.claimIsStart ?? hasRate,
    });
  }

  /** With `isFull`, the turn leaves out all that a full store need not take. */
  async #send(request: Request, isFull: boolean): Promise<TurnResult> {
    const on = this.#on;
    const step = this.#nextStep(request, isFull);
    const options = { timeoutMs: request.timeoutMs };
    let reply: TurnResult;
    try {
      reply = await this.call(step, options);
    } catch (error) {
      const isFirst = this.#turn === 1;
      // A stopped worker has no time to look for claims that its turn cannot have made.
      const mayClaim = !request.isStopped || isFirst;
      this.#isReplyLost ||= mayClaim && (!QuorateError.is(error) || error.outcome === "indefinite");
      // The backend registers a worker only in turn 1.
      if (isFirst && !this.#isReplyLost) this.#turn = 0;
      throw error;
    }
    if (reply.is === "lost") return reply;
    this.#isRegistered = true;
    this.policy = applyDefaults(on.prefix, reply.policy ?? this.#ownPolicy);
    warnOfOtherPolicy(on, this.#ownPolicy, reply.policy);
    this.#isReplyLost ||= this.#epoch !== epochOf(on.layer);
    this.#epoch = epochOf(on.layer);
    return this.#isReplyLost ? await this.#fetchClaims(request, reply) : reply;
  }

  #nextStep(request: Request, isFull: boolean): WorkerStep {
    const worker = this.#name;
    const turn = ++this.#turn;
    const progress = isFull ? [] : (request.progress as readonly Report[]);
    const outcomes = request.reports.map((each) => reportOf(each, worker, isFull));
    return {
      do: "turn",
      worker,
      by: processName(this.#on),
      turn,
      mayPassFirst: (turn > 1 && !this.#isRegistered) || undefined,
      policy: this.#ownPolicy,
      restMs: this.#restMs,
      reports: [...progress, ...outcomes],
      // The unanswered turn may already have claimed as many jobs as the worker can run.
      want: this.#isReplyLost || isFull ? 0 : request.want,
      sharesBursts: request.sharesBursts || undefined,
      told: request.told,
      wantsFailures: request.wantsFailures && !isFull,
      busyMs: request.busyMs,
      leaves: request.leaves,
      lacksRoom: this.#lacksRoom(request, isFull) || undefined,
    };
  }

  /** Implements I2. If the unanswered turn is still in flight, the backend ignores it after `reply`'s. */
  async #fetchClaims({ held, isStopped, timeoutMs }: Request, reply: Claimed): Promise<TurnResult> {
    const knows = Object.fromEntries(held().map(({ job }) => [job.name, job.claim]));
    const step = { do: "claims", worker: this.#name, knows, isStopped } as const;
    const claims = await this.call(step, { timeoutMs });
    if (claims.is === "lost") return claims;
    this.#isReplyLost = false;
    const { failures, paused, hasRate, mustDrain } = reply;
    return { ...claims, failures, paused, hasRate, mustDrain };
  }

  /** Reports whether refused outcomes remain after this turn, or the turn releases their jobs (I3). */
  #lacksRoom({ held, reports }: Request, isFull: boolean): boolean {
    if (this.#withoutRoom.size === 0) return false;
    this.#withoutRoom = this.#withoutRoom.intersection(new Set(held()));
    const stored = new Set(isFull ? [] : reports.map(({ task }) => task));
    return !this.#withoutRoom.isSubsetOf(stored);
  }

  #rename(): void {
    this.#name = this.#id + this.#names++;
    this.#turn = 0;
    this.#isRegistered = false;
    this.#isReplyLost = false;
  }
}

function reportOf(
  { task, outcome }: Request["reports"][number],
  worker: string,
  isFull: boolean,
): Report {
  const { name: job, claim } = task.job;
  const old = task.worker === worker ? undefined : task.worker;
  if (outcome.is === "done") {
    const { value, changes } = outcome.data ?? {};
    return { job, claim, worker: old, is: "done", value, changes };
  }
  const isFinal =
    outcome.is === "failed" && (outcome.final === true || task.attempt >= task.lastAttempt);
  if (isFull && !isFinal) return { job, claim, worker: old, is: "release" };
  return { job, claim, worker: old, retry: task.retry, mustFinish: task.mustFinish, ...outcome };
}
