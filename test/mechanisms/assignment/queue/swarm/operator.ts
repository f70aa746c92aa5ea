/** The calls of the swarm's producer and operator, and the promises about their replies. */
import { QuorateError } from "../../../../../src/base/errors.ts";
import type {
  Added,
  ChildJob,
  JobInfo,
  JobState,
  QueueHandle,
  SqlTransaction,
  TxOptions,
} from "../../../../../src/sdk/index.ts";
import { take } from "../../../../support/shorthands.ts";
import type { Entry, Ledger, Payload } from "./ledger.ts";
import type { JobSpec } from "./program.ts";
import { fits, only } from "./tenants.ts";

export type View = ReadonlyMap<Entry, JobInfo<Payload>>;

const ROLLBACK = new Error("rollback");

/** Every third payload is large enough to get a key of its own. */
function padBytesOf(n: number): number {
  return n % 3 === 0 ? 1_100 : 0;
}

export class Operator {
  readonly #ledger: Ledger;
  readonly #queue: QueueHandle<Payload>;
  /** The calls of `result` and `follow`. */
  readonly observers: Promise<void>[] = [];

  constructor(ledger: Ledger, queue: QueueHandle<Payload>) {
    [this.#ledger, this.#queue] = [ledger, queue];
  }

  async view(): Promise<View> {
    const listed = await take(this.#queue.list());
    for (const { payload, number } of listed) this.#ledger.of(payload).number = number;
    return new Map(listed.map((info) => [this.#ledger.of(info.payload), info]));
  }

  async add(spec: JobSpec, view: View): Promise<void> {
    const [ledger, world, { id, delayMs, priority }] = [this.#ledger, this.#ledger.world, spec];
    const earlier = ledger.jobs.filter((each) => id && each.spec.id === id && each.acceptedAt);
    const job = ledger.create(spec);
    const children = this.#childrenOf(job);
    // Guide: "`children` cannot be used with `replace` or `tx`."
    const replace = id !== undefined && children.length === 0 && spec.replace;
    const options = { id, replace, delayMs, priority, ...ledger.policyOf(spec) };
    const payload = { n: job.n, pad: "x".repeat(spec.padBytes ?? padBytesOf(job.n)) };
    // Reference: with `tx`, a job whose id is in use "is dropped even though `add` returned
    // `duplicate: false`".
    const addBySql = this.#sqlFor(spec, payload, replace);
    const canStage =
      (spec.tx || addBySql) && children.length === 0 && (replace || id === undefined);
    const transaction = canStage ? world.transaction : undefined;
    job.isRolledBack = transaction !== undefined && spec.rollsBack === true;
    if (replace && !job.isRolledBack) for (const old of earlier) this.#name(old, "replaced");
    const add = async (call: TxOptions): Promise<Added | undefined> =>
      spec.isInList && children.length === 0
        ? (await this.#queue.addMany([{ payload, ...options }], call))[0]
        : await this.#queue.add(payload, { ...options, children, ...call });
    const adding =
      transaction?.(async (tx) => {
        const staged = await (addBySql?.(tx) ?? add({ tx }));
        if (job.isRolledBack) throw ROLLBACK;
        return staged;
      }) ?? add({});
    const hasRoom = transaction !== undefined || fits(ledger, job, view, replace ? earlier : []);
    // On a real backend, no view precedes this call.
    const checkRoom = (isAdded: boolean): void =>
      world.check(
        "max-waiting",
        isAdded === hasRoom || !(ledger.isExact || transaction),
        () => `job ${job.n}`,
      );
    const added = await adding.catch((error: unknown) => {
      if (error === ROLLBACK) return;
      if (QuorateError.is(error) && error.details?.["maxWaiting"] && error.outcome === "definite") {
        for (const each of ledger.treeOf(job)) each.isRolledBack = true;
        const mayFit = ledger.treeOf(job).length <= Number(error.details["maxWaiting"]);
        world.check("max-waiting", error.code === "OVERLOADED" || !mayFit, () => error.message);
        return checkRoom(false);
      }
      // Guide: "A job has at most 3.5 MiB, 1.5 MiB with `tx`".
      const bytesMax = transaction ? 1_500_000 : 3_600_000;
      if (!(QuorateError.is(error, "TOO_LARGE") && payload.pad.length > bytesMax)) throw error;
    });
    world.note(`job ${job.n}`, added);
    if (added === undefined) return;
    const isUnfinished = (old: Entry): boolean =>
      !["done", "failed"].includes(view.get(old)?.state ?? "done");
    const owners = earlier.filter((old) => isUnfinished(old) && old.stoppedAt === undefined);
    // On a real backend, no view precedes this call, so the states of earlier jobs are unknown.
    const isTrue = added.duplicate
      ? !replace && (ledger.isExact ? owners : earlier).length > 0
      : replace || !earlier.some((old) => ledger.isOpen(old));
    world.check("duplicate-is-true", isTrue, () => `job ${job.n}: ${JSON.stringify(added)}`);
    if (added.duplicate) return;
    checkRoom(true);
    for (const each of ledger.treeOf(job)) each.acceptedAt = world.now();
    // Reference: "If that job is already running, it is not retried". Guide: "While a batch fills,
    // its jobs count as running, also for `replace`."
    for (const old of replace && ledger.isExact ? owners : [])
      old.stoppedAt = world.now() + (view.get(old)?.state === "running" ? ledger.fillMs : 0);
    // On a real backend, a later job could take the id before an observer's first read.
    if (spec.isObserved && ledger.isExact) this.#observe(job, added.id);
  }

  /** `add_job` relies on the stored policy, which needs a key and a tenant. */
  #sqlFor(spec: JobSpec, payload: Payload, replace: boolean | undefined) {
    const [{ world, jobs }, { id, priority, delayMs = 0 }] = [this.#ledger, spec];
    const { key, tenant, weight } = this.#ledger.policyOf(spec);
    const isValid = key !== undefined && tenant !== undefined && spec.padBytes === undefined;
    const [{ addJob }, isStored] = [world, jobs.some((job) => job.acceptedAt && !job.isDeleted)];
    if (!spec.sql || addJob === undefined || !isValid || !isStored) return undefined;
    const args = {
      queue: "jobs",
      payload,
      id,
      replace,
      priority,
      key,
      tenant,
      weight,
      delay: `${delayMs} ms`,
    };
    return async (tx: SqlTransaction): Promise<Added> => ({
      ok: true,
      duplicate: false,
      id: await addJob(tx, args),
    });
  }

  #childrenOf(parent: Entry): (ChildJob & { payload: Payload; queue?: undefined; children: [] })[] {
    const { children = 0, isNested, key, tenant, workMs, throws } = parent.spec;
    const { onFailure, leafDelayMs } = parent.spec;
    const specOf = (at: number): JobSpec => {
      if (isNested) return { children, onFailure, leafDelayMs };
      return at === 0 ? { rejects: leafDelayMs !== undefined } : { delayMs: leafDelayMs };
    };
    return Array.from({ length: isNested ? 1 : children }, (_, at) => {
      const child = this.#ledger.create({ key, tenant, workMs, throws, ...specOf(at) }, parent);
      const { n, spec } = child;
      const given = {
        payload: { n },
        delayMs: spec.delayMs,
        onFailure,
        ...this.#ledger.policyOf(spec),
      };
      return { ...given, children: this.#childrenOf(child) as [] };
    });
  }

  /** Checks that `follow` and `result` name the job's end, and that the name is true. */
  #observe(job: Entry, id: string): void {
    const ledger = this.#ledger;
    const check = (end: string | undefined): void => {
      const isTrue = {
        done: ledger.hasSucceeded(job),
        failed: ledger.mayHaveFailed(job),
        cancelled: job.namedBy.has("cancelled"),
        replaced: job.namedBy.has("replaced"),
        // Guide: after `delete`, "`result` returns `not-found`, and `follow` throws `CANCELLED`".
        "not-found": job.isDeleted,
      }[end ?? ""];
      ledger.world.check("end-has-name", isTrue === true, () => `job ${job.n} ends as ${end}`);
    };
    const follow = async (): Promise<void> => {
      const seen = await take(this.#queue.follow(id)).catch((error: unknown) =>
        QuorateError.is(error, "CANCELLED") ? [{ state: "not-found" }] : Promise.reject(error),
      );
      // Guide: without `keepResultMs`, "a job is deleted when it is done".
      check(seen.at(-1)?.state ?? "done");
    };
    const result = async (): Promise<void> => {
      const end = await this.#queue.result(id);
      check(end.ok ? "done" : end.reason);
      ledger.world.check("result", !end.ok || end.value === job.n, () => `of job ${job.n}`);
    };
    for (const observing of [follow(), ...(ledger.options.keepResultMs ? [result()] : [])]) {
      this.observers.push(observing);
      observing.catch(() => {});
    }
  }

  #name(job: Entry, as: "cancelled" | "replaced"): void {
    job.namedBy.add(as);
    for (const child of this.#ledger.treeOf(job).slice(1)) child.namedBy.add("cancelled");
  }

  /** Guide: "To stop a flow, cancel its root. No further child is claimed". */
  #stop(job: Entry): void {
    for (const each of this.#ledger.treeOf(job)) each.stoppedAt ??= this.#ledger.world.now();
  }

  /** Returns how a call names the job, and all jobs with that name. */
  #target(which: number, byId: boolean | undefined): [string | undefined, Entry[]] {
    const accepted = this.#ledger.jobs.filter(({ acceptedAt }) => acceptedAt !== undefined);
    // Half of the calls name the root of a flow.
    const job = accepted.filter(({ parent }) => !parent || which % 2 === 1).at(-1 - which);
    const id = byId ? job?.spec.id : undefined;
    if (id === undefined) return [job?.number, job ? [job] : []];
    return [id, accepted.filter(({ spec }) => spec.id === id)];
  }

  /**
   * Returns the job's etag, if the view is exact. Half of the time, it first calls the method with
   * another one. Reference: then "the call changes nothing".
   */
  async #condition(
    method: "cancel" | "retry" | "deleteJob",
    which: number,
    byId: boolean | undefined,
    view: View,
  ): Promise<string | undefined> {
    const [{ world, isExact }, [name, [job]]] = [this.#ledger, this.#target(which, byId)];
    const etag = isExact && !byId && job ? view.get(job)?.etag : undefined;
    if (name === undefined || etag === undefined || which % 2 === 0) return etag;
    const reply = await this.#queue[method](name, { ifMatch: `${etag}0` });
    const isSpared = !reply.ok && reply.reason === "changed";
    world.check("if-match", isSpared, () => `${method} ${name}: ${JSON.stringify(reply)}`);
    return etag;
  }

  async cancel(which: number, byId: boolean | undefined, view: View): Promise<void> {
    const [ledger, [name, named]] = [this.#ledger, this.#target(which, byId)];
    if (name === undefined) return;
    const open = named.filter((job) => ledger.isOpen(job));
    const ifMatch = await this.#condition("cancel", which, byId, view);
    for (const job of named) this.#name(job, "cancelled");
    const reply = await this.#queue.cancel(name, { ifMatch });
    ledger.world.note(`cancel ${name}`, reply);
    const mustStop = open.filter((job) => !ledger.hasSucceeded(job) && !ledger.mayHaveFailed(job));
    ledger.world.check("cancel-finds", reply.ok || mustStop.length === 0, () => name);
    if (!reply.ok) return;
    const hasRun = mustStop.some(({ runs }) => runs.length > 0);
    ledger.world.check("started-is-true", reply.started || !hasRun, () => `${name} has run`);
    // On a real backend, a job may have ended since the view.
    const waits = (job: Entry): boolean =>
      ledger.isExact && !["done", "failed"].includes(view.get(job)?.state ?? "done");
    const stopped = named.filter((job) => mustStop.includes(job) || waits(job));
    for (const job of stopped) this.#stop(job);
    // Tokens show the order of a claim and this call at any speed.
    const marks = ledger.world.q.queue("marks");
    await marks.add(null);
    const [mark] = (await marks.claim({ waitMs: 0, claimMs: 3_600_000 })).jobs;
    for (const job of stopped.flatMap((each) => ledger.treeOf(each)))
      job.stoppedToken ??= mark?.token ?? Infinity;
  }

  /** Reference: "Deletes a job that is done or has failed, with its result." */
  async delete(which: number, view: View): Promise<void> {
    const [{ world, isExact }, [name, [job]]] = [this.#ledger, this.#target(which, false)];
    if (name === undefined || job === undefined) return;
    const state = view.get(job)?.state;
    // Guide: "The children of a failed parent continue."
    if (state === "failed" || !isExact) job.namedBy.add("cancelled");
    const ifMatch = await this.#condition("deleteJob", which, false, view);
    const reply = await this.#queue.deleteJob(name, { ifMatch });
    world.note(`delete ${name}`, reply);
    const wanted = state === undefined ? "not-found" : /done|failed/.test(state) ? "ok" : "open";
    const isGone = !reply.ok || (await this.#queue.get(name)) === undefined;
    const isTrue = isGone && (!isExact || wanted === (reply.ok ? "ok" : reply.reason));
    world.check("delete-is-true", isTrue, () => `${name} was ${state}`);
    if (isExact && state === "failed") job.stoppedAt ??= world.now();
  }

  async deleteQueue(): Promise<void> {
    const ledger = this.#ledger;
    const accepted = ledger.jobs.filter((job) => job.acceptedAt ?? job.number);
    const nameAll = (): void => {
      for (const job of ledger.jobs) [job.isDeleted] = [true, job.namedBy.add("cancelled")];
      ledger.forgetRuns();
    };
    nameAll();
    ledger.pausedAt = Infinity;
    ledger.pausedTenants.clear();
    await this.#queue.delete();
    // A handler may have begun, or added a job, before the call reached the backend.
    nameAll();
    for (const job of ledger.jobs) job.number = undefined;
    for (const job of accepted) this.#stop(job);
    const view = await this.view();
    const left = accepted.find((job) => view.has(job));
    ledger.world.check("delete-is-true", left === undefined, () => `job ${left?.n} is left`);
  }

  #jobsOf(tenant: string | undefined): Entry[] {
    return this.#ledger.jobs.filter(({ spec }) => spec.tenant === (tenant ?? spec.tenant));
  }

  async #deleteDone(view: View, tenant?: string): Promise<void> {
    const count = await this.#queue.cancelAll("done", only(tenant));
    const done = [...view.values()].filter(({ state }) => state === "done");
    const left = await take(this.#queue.list({ state: "done", ...only(tenant) }));
    const isTrue =
      count <= this.#ledger.jobs.length &&
      !left.some(({ number }) => done.some((each) => each.number === number));
    this.#ledger.world.check("delete-is-true", isTrue, () => `${count} were done`);
  }

  async cancelAll(state: JobState, view: View, tenant?: string): Promise<void> {
    if (state === "done") return await this.#deleteDone(view, tenant);
    const ledger = this.#ledger;
    // On a real backend, any job may have entered the state since the view.
    const named = this.#jobsOf(tenant).filter(
      (job) => view.get(job)?.state === state || !ledger.isExact,
    );
    for (const job of named)
      if (state === "failed") job.namedBy.add("cancelled");
      else this.#name(job, "cancelled");
    const count = await this.#queue.cancelAll(state, only(tenant));
    ledger.world.check("count-is-true", count <= named.length, () => `${count} were ${state}`);
    // A child may be cancelled with its parent, and a job that is not ready may move meanwhile.
    const mustFind = ledger.isExact && state === "ready" && named.some(({ parent }) => !parent);
    ledger.world.check("count-is-true", count > 0 || !mustFind, () => "no ready job was found");
    // Reference: it "Works page by page, so it is not atomic".
    for (const job of ledger.isExact && count === named.length ? named : [])
      if (state === "failed") job.stoppedAt ??= ledger.world.now();
      else this.#stop(job);
  }

  async retry(which: number, byId: boolean | undefined, view: View): Promise<void> {
    const [name, named] = this.#target(which, byId);
    if (name === undefined) return;
    const ifMatch = await this.#condition("retry", which, byId, view);
    for (const job of named) job.wasRetried = true;
    const reply = await this.#queue.retry(name, { ifMatch });
    this.#ledger.world.note(`retry ${name}`, reply);
    this.#ledger.world.check("if-match", reply.ok || reply.reason !== "changed", () => name);
  }

  /** Reference: "it edits the job in the same transaction", and "A refusal changes nothing". */
  async edit(which: number): Promise<void> {
    const [name, [job]] = this.#target(which, false);
    if (name === undefined || job === undefined) return;
    job.wasRetried = true;
    // Guide: callers without the definition "keep the old key and tenant".
    const queue = which % 2 === 0 ? this.#ledger.world.q.queue("jobs") : this.#queue;
    const edits = (job.edits ?? 0) + 1;
    const payload = { n: job.n, edits, pad: "x".repeat(padBytesOf(job.n + edits)) };
    if ((await queue.retry(name, { payload })).ok) job.edits = payload.edits;
    const after = await this.#queue.get(name);
    const isTrue = after === undefined || after.payload?.edits === job.edits;
    this.#ledger.world.check("edit-applies", isTrue, () => `job ${job.n}`);
  }

  async retryAll(view: View, tenant?: string): Promise<void> {
    const ledger = this.#ledger;
    // On a real backend, any job may have failed since the view.
    const failed = this.#jobsOf(tenant).filter(
      (job) => view.get(job)?.state === "failed" || !ledger.isExact,
    );
    for (const job of failed) job.wasRetried = true;
    const count = await this.#queue.retryAll(only(tenant));
    ledger.world.check("count-is-true", count <= failed.length, () => `${count} were retried`);
  }
}
