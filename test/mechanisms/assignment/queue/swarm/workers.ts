/** The swarm's worker loops with their handlers and faults, and its claims by id. */
import type { CommitmentLayer } from "../../../../../src/contract/layer.ts";
import { overrunMs } from "../../../../../src/mechanisms/kit/worker/attempt.ts";
import {
  JobError,
  type QueueDefinition,
  type QueueHandle,
  type RunningJob,
} from "../../../../../src/sdk/index.ts";
import type { Process } from "../../../swarm/world.ts";
import type { Ledger, Payload, Run } from "./ledger.ts";
import type { Step, WorkSpec } from "./program.ts";

export type Definition = QueueDefinition<Payload, Payload>;

interface Worker {
  readonly process: Process;
  readonly stop: AbortController;
  readonly runs: Run[];
  readonly spec: WorkSpec;
  /** The number of its handlers that hang. */
  hanging: number;
  hadFault: boolean;
  /** The earliest time at which a stop may abort its handlers. */
  drainsUntil: number;
  /** Set if a pause may have let a turn time out. The worker then asks for that turn's claims. */
  mayRepeatTurn?: boolean;
}

/** The longest pause before a worker repeats a turn for the first time. */
const FIRST_BACKOFF_MS = 50;
const DRAIN_MS = 25_000;

export class Workers {
  readonly #ledger: Ledger;
  readonly #definition: Definition;
  readonly #queue: QueueHandle<Payload>;
  readonly #workers: Worker[] = [];
  readonly #claims: { readonly claimId: string; readonly run: Run; readonly timesOut: boolean }[] =
    [];
  /** Set at the end, when handlers neither throw nor take time. */
  isHealthy = false;
  /** Lets the handlers that hang continue. */
  endHangs = (): void => {};
  readonly #hangsEnd = new Promise<void>((resolve) => (this.endHangs = resolve));

  constructor(ledger: Ledger, definition: Definition) {
    [this.#ledger, this.#definition] = [ledger, definition];
    this.#queue = ledger.world.q.queue(definition);
  }

  /** Reports whether a worker without faults has run no handler for `ms`. */
  hasIdle(ms: number): boolean {
    const since = this.#ledger.world.now() - ms;
    const isOver = (run: Run): boolean => run.outcome !== undefined && run.heldUntil < since;
    return this.#workers.some(({ hadFault, runs }) => !hadFault && runs.every(isOver));
  }

  /** Reports whether a worker without faults has a handler that hangs, and room for another. */
  hasSlotBesideHang(): boolean {
    return this.#workers.some(
      ({ hadFault, hanging, spec }) =>
        !hadFault && hanging > 0 && hanging < (spec.concurrency ?? 1),
    );
  }

  async start(spec: WorkSpec): Promise<void> {
    const [ledger, { concurrency, drainMs, size, waitMs }] = [this.#ledger, spec];
    const process = await ledger.world.start();
    const stop = new AbortController();
    const state = { hanging: 0, hadFault: false, drainsUntil: Infinity };
    const worker: Worker = { process, stop, runs: [], spec, ...state };
    ledger.fillMs = Math.max(ledger.fillMs, waitMs ?? 0);
    ledger.hasBatches ||= size !== undefined;
    this.#workers.push(worker);
    const onError = (_: unknown, job: RunningJob<Payload>, { isFinal }: { isFinal: boolean }) =>
      void (ledger.of(job.payload).wasReported ||= isFinal);
    const logger: CommitmentLayer["logger"] = {
      warn: (_, entry) => void (entry?.fields["isFinal"] && ledger.logged.add(entry.fields["id"])),
    };
    Object.assign(process.q.commitment, { logger });
    const options = { concurrency, drainMs, signal: stop.signal, onError };
    const queue = process.q.queue(this.#definition);
    const handle = (job: RunningJob<Payload>): Promise<number> => this.#handle(worker, job);
    const handleAll = async (jobs: readonly RunningJob<Payload>[]): Promise<unknown[]> => {
      const results = await Promise.all(jobs.map((job) => handle(job).catch(asError)));
      // A job of a batch ends only with the whole batch.
      for (const run of worker.runs)
        if (jobs.some(({ token, payload }) => token === run.token && payload.n === run.job.n))
          run.heldUntil = Math.max(run.heldUntil, isHeld(run) ? ledger.world.now() : 0);
      return results;
    };
    const isHeld = (run: Run): boolean => run.isDisturbed !== true;
    const work =
      size === undefined
        ? queue.work(handle, options)
        : queue.workBatches(handleAll, { ...options, size, waitMs });
    work.done.catch(() => {});
  }

  async #handle(worker: Worker, given: RunningJob<Payload>): Promise<number> {
    const [ledger, { signal }, { process }] = [this.#ledger, given, worker];
    if (worker.hadFault) await process.sleep(0);
    // Guide: "Call `signal.throwIfAborted()` before each effect."
    if (worker.hadFault) signal.throwIfAborted();
    const resumedAt = process.pausedUntil + (worker.mayRepeatTurn ? FIRST_BACKOFF_MS : 0);
    const run = ledger.start(given, resumedAt + 1 >= ledger.world.now());
    const { spec, n, namedBy, runs } = run.job;
    worker.runs.push(run);
    // Guide: until a handler that has timed out ends, "its retry and the later jobs of its key wait".
    run.heldUntil += overrunMs(ledger.options.timeoutMs ?? 0);
    // Guide: after a pause, "another worker may now have the job".
    if (process.pausedUntil + (ledger.options.claimMs ?? 30_000) >= run.startedAt) ledger.end(run);
    signal.addEventListener("abort", () => {
      const { code } = signal.reason as { code: string };
      const hasCause = {
        // On a real backend, `onSuccess` can add a job after the test has noted those of `cancelAll`.
        CANCELLED: namedBy.size > 0 || (!ledger.isExact && run.job.acceptedAt === undefined),
        TIMEOUT: ledger.mayHaveTimedOut(run, Infinity),
        // Reference: the signal aborts if the job "loses its claim (`LOST`), or if the worker shuts down".
        LOST: worker.hadFault || run.job.isDeleted || ledger.hasStalled,
        // Guide: "It may finish", and "After `drainMs` (25 s), its signal aborts."
        SHUTDOWN: ledger.world.now() + ledger.lagMs >= worker.drainsUntil,
      }[code];
      ledger.world.note(`job ${n} is aborted`, code);
      try {
        ledger.world.check("abort-has-cause", hasCause === true, () => `job ${n}: ${code}`);
      } catch {
        // The world keeps the violation, and a listener must not throw.
      }
      if (code === "CANCELLED") return;
      run.isDisturbed = true;
      run.sawAbort = run.outcome === undefined;
      if (code !== "TIMEOUT") ledger.end(run);
    });
    try {
      if (spec.reportsProgress) given.progress(runs.length);
      if (spec.addsNext && !spec.children) {
        const next = (run.next = ledger.create({ key: spec.key }));
        await given.onSuccess.add(this.#definition, { n: next.n }, ledger.policyOf(next.spec));
      }
      if (runs.length <= (spec.crashes ?? 0) && ledger.isExact) {
        this.fault({ do: "kill", which: this.#workers.toReversed().indexOf(worker), ms: 0 });
        await this.start(worker.spec);
        await process.sleep(0);
      }
      if (spec.hangs) {
        worker.hanging++;
        await this.#hangsEnd;
        await process.sleep(0);
      }
      if (this.isHealthy) return n;
      if (spec.workMs) await process.sleep(spec.workMs, spec.ignoresSignal ? undefined : signal);
      if (spec.rejects) throw new JobError("rejected", { retry: false });
      if (runs.length <= (spec.throws ?? 0)) throw new Error("thrown");
      return n;
    } catch (error) {
      run.hasFailed = error !== signal.reason;
      ledger.end(run, "threw");
      throw error;
    } finally {
      ledger.end(run, "done");
    }
  }

  fault({ do: kind, which, ms }: Extract<Step, { ms: number; which: number }>): void {
    const worker = this.#workers.at(-1 - which);
    if (worker === undefined || worker.process.isKilled) return;
    const { process, runs, stop } = worker;
    if (kind === "kill" && !process.kill()) return;
    if (kind === "pauseProcess" && !process.pause(ms)) return;
    const turnMs = (this.#ledger.options.claimMs ?? 10_000) / 3;
    worker.mayRepeatTurn ||= kind === "pauseProcess" && ms >= turnMs;
    worker.hadFault = this.#ledger.hadFault = true;
    this.#ledger.risks++;
    const { faultEndsAt, world } = this.#ledger;
    this.#ledger.faultEndsAt = Math.max(faultEndsAt, world.now(), process.pausedUntil);
    const drainMs = Math.min(
      worker.spec.drainMs ?? DRAIN_MS,
      kind === "close" ? DRAIN_MS : Infinity,
    );
    if (kind !== "pauseProcess")
      worker.drainsUntil = Math.min(
        worker.drainsUntil,
        world.now() + (kind === "kill" ? 0 : drainMs),
      );
    // Guide: the wait for a handler that has timed out "also ends when the worker has stopped".
    for (const run of runs) run.heldUntil = Math.min(run.heldUntil, worker.drainsUntil);
    if (kind === "stop") return stop.abort();
    if (kind === "kill") this.#ledger.kills++;
    for (const run of runs) {
      // Reference: "If a worker dies between the effect and its report, the job runs again".
      // The test does not see the report, which in a batch waits for the other jobs.
      const isOld = run.outcome !== undefined && run.heldUntil + world.slackMs + 100 < world.now();
      if (isOld && worker.spec.size === undefined) continue;
      run.isDisturbed = true;
      this.#ledger.end(run);
    }
    if (kind === "close") void process.close().catch(() => {});
  }

  async claim(options: Extract<Step, { do: "claim" }>["options"]): Promise<void> {
    this.#ledger.risks++;
    const { jobs } = await this.#queue.claim({ ...options, waitMs: 0 });
    // Guide: "If the call got one job, its attempt then fails."
    const timesOut =
      jobs.length === 1 && (options.claimMs ?? 0) >= (this.#ledger.options.timeoutMs ?? Infinity);
    for (const job of jobs) {
      const run = this.#ledger.start(job);
      run.heldUntil = Math.min(run.heldUntil, Number(job.expiresAt));
      // Guide: "If the claim expires", "another worker gets the job".
      run.isDisturbed = run.isById = true;
      this.#claims.push({ claimId: job.claimId, run, timesOut });
    }
  }

  async settle(how: "complete" | "fail" | "release" | "extend", which: number): Promise<void> {
    const [ledger, { claimId = "", run, timesOut } = {}] = [
      this.#ledger,
      this.#claims.at(-1 - which),
    ];
    if (run === undefined) return;
    const [{ world }, { job }] = [ledger, run];
    // Reference: an outcome is refused if "the job was cancelled while it ran".
    const isHeld = run.heldUntil > world.now() + world.slackMs && !job.namedBy.has("cancelled");
    const { timeoutMs = Infinity } = ledger.options;
    const isOverdue = world.now() > run.startedAt + timeoutMs + world.slackMs;
    if (how !== "extend") run.heldUntil = Math.min(run.heldUntil, world.now());
    if (how === "fail") run.hasFailed = true;
    const note = `${run.token} at ${world.now()}`;
    const reply = await {
      complete: () => this.#queue.complete(claimId, { result: job.n }),
      fail: () => this.#queue.fail(claimId, "failed", { final: job.spec.rejects }),
      release: () => this.#queue.release(claimId),
      extend: () =>
        this.#queue.extend(
          claimId,
          job.spec.reportsProgress ? { progress: note, logs: [note] } : {},
        ),
    }[how]();
    world.note(`job ${job.n}`, reply);
    world.check("claim-holds", reply.ok || !isHeld, () => `${how} of job ${job.n} is refused`);
    if (!reply.ok || ("duplicate" in reply && reply.duplicate)) return;
    // Guide: if the claim expires, "a late `complete` or `fail` still counts".
    const goesOn = how === "extend" || (how === "complete" && timesOut === true);
    world.check("timeout", !(goesOn && isOverdue), () => `job ${job.n} outlives its timeout`);
    if ("expiresAt" in reply)
      run.heldUntil = Math.min(run.startedAt + timeoutMs, Number(reply.expiresAt));
    if (how === "extend" && job.spec.reportsProgress && job.number && ledger.isExact) {
      const { progress, logs = [] } = (await this.#queue.get(job.number)) ?? {};
      const isShown = progress === note && logs.at(-1) === note && logs.at(-2) !== note;
      world.check("progress-is-shown", isShown, () => `of job ${job.n}`);
    }
    if (how !== "complete") return;
    ledger.end(run, "done");
    job.stoppedAt = world.now();
  }
}

function asError(error: unknown): Error {
  return error as Error;
}
