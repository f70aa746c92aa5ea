/** Runs the saga's procedures on a Map, and checks each transaction against the limits of etcd. */
import assert from "node:assert/strict";
import { evaluate, type ReadCache } from "../../../../src/backends/optimistic/batch.ts";
import { type Read, readName, sortAndLimit } from "../../../../src/backends/optimistic/reads.ts";
import { fail, QuorateError } from "../../../../src/base/errors.ts";
import { type Bytes, EMPTY } from "../../../../src/base/bytes.ts";
import { DEADLINE_PREFIX, deadlineTime } from "../../../../src/contract/deadline.ts";
import { encodeArgs } from "../../../../src/contract/json-data.ts";
import type { Procedure } from "../../../../src/contract/procedure.ts";
import { REQUEST_BYTES_MAX } from "../../../../src/contract/validate.ts";
import {
  runRecord,
  type PlannedStep,
  type Run,
} from "../../../../src/mechanisms/agreement/saga/layout.ts";
import { sagaRequests, sagaTurns } from "../../../../src/mechanisms/agreement/saga/procedures.ts";
import type { RunRequest } from "../../../../src/mechanisms/agreement/saga/requests.ts";
import type { Assignment } from "../../../../src/mechanisms/agreement/saga/assignment.ts";
import type { Report } from "../../../../src/mechanisms/assignment/queue/reports.ts";
import { exceedsLimit, unwrapStep } from "../../../../src/mechanisms/kit/records/batch.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { queueSteps } from "../../../../src/mechanisms/assignment/queue/procedures.ts";

export const PREFIX = "saga/s/";
export const KEEP_MS = 1e9;
/** Claims with this duration do not expire during a test. */
export const LONG_MS = 1e8;

/** A claim on an action. Each worker holds at most one. */
export interface Held extends Assignment {
  readonly worker: string;
  readonly turn: number;
  readonly job: string;
  readonly claim: number;
}

export type Outcome = Omit<Report, "job" | "claim">;

/** The inverse of `readName`. */
function readNamed(name: string): Read {
  if (name.startsWith(" ")) return { order: "key", key: name.slice(1) as Bytes };
  const [order, length] = name.split(" ", 2);
  const rest = name.slice(`${order} ${length} `.length);
  return { order, end: rest.slice(0, Number(length)), key: rest.slice(Number(length)) } as Read;
}

export class SagaStore extends ProcedureStore {
  /** The steps of all workers. */
  plan: readonly PlannedStep[];
  by = "worker";
  /** If set, each run is a tenant of its own, and the saga has all limits. */
  hasTenants = false;
  /** The saga that requests and turns go to. */
  prefix = PREFIX;
  runTimeoutMs: number | undefined;
  /** If set, each call has the form in which a client repeats one that was too large. */
  defers = false;
  /** If set, a procedure first runs on an empty cache, to discover its reads. That is slow. */
  isCold = false;
  #workers = 0;

  constructor(plan: readonly PlannedStep[]) {
    super();
    this.plan = plan;
  }

  override run<A, R>(procedure: Procedure<A, R>, args: A): R {
    const call = { procedure, args: encodeArgs(args, procedure.name), prefix: EMPTY };
    const cache: ReadCache = { revision: this.revision, results: new Map() };
    if (!this.isCold) cache.results.get = (name) => this.#read(readNamed(name));
    for (;;) {
      const { missing, outcomes, writes } = evaluate([call], cache, {
        now: this.now,
        tokenBase: 0,
      });
      for (const read of missing) cache.results.set(readName(read), this.#read(read));
      if (missing.length > 0) continue;
      if (outcomes[0]?.kind === "thrown") throw new QuorateError(outcomes[0].failure);
      const values = [...writes.values()].map((write) => (write.kind === "put" ? write.value : ""));
      const bytes = [...writes.keys(), ...values].reduce((sum, { length }) => sum + length, 0);
      if (bytes >= REQUEST_BYTES_MAX)
        throw fail("TOO_LARGE", {
          object: procedure.name,
          what: `writes ${bytes} bytes`,
          remedy: "",
        });
      return super.run(procedure, args);
    }
  }

  #read(read: Read) {
    const { key: from, end } = read;
    if (end === undefined) return { read, kvs: [this.kvs.get(from) ?? []].flat() };
    const kvs = [...this.kvs.values()].filter(({ key }) => key >= from && key < end);
    return { read, kvs: sortAndLimit(read, kvs) };
  }

  /** Returns "ok", or the reason of a refusal. */
  request(id: string, request: RunRequest): string {
    const step = { ...request, prefix: this.prefix, id };
    const reply = this.#send((defers) =>
      unwrapStep(this.run(sagaRequests, [{ ...step, defers }])[0]),
    );
    return reply.is === "refused" ? reply.reason : reply.is;
  }

  #send<R>(call: (defers: boolean) => R): R {
    try {
      return call(this.defers);
    } catch (error) {
      if (!exceedsLimit(error)) throw error;
      return call(true);
    }
  }

  get policy() {
    const perTenant: { concurrency: number; rate?: "999/s" } = { concurrency: 8, rate: "999/s" };
    const limits = { maxWaiting: 999, perTenant };
    return { keepMs: KEEP_MS, runTimeoutMs: this.runTimeoutMs, ...(this.hasTenants && limits) };
  }

  start(id: string, input?: unknown): string {
    return this.request(id, {
      do: "start",
      input,
      nonce: id,
      tenant: this.hasTenants ? id : undefined,
      policy: this.policy,
    });
  }

  /** Lets a new worker ask for one action. If there is none, that worker stays idle. */
  claim(claimMs = LONG_MS): Held | undefined {
    return this.#turn(`w${++this.#workers}`, 1, [], 1, claimMs);
  }

  /** Reports an outcome. With `want` 1, the same turn asks for the next action. */
  report({ worker, turn, job, claim }: Held, outcome: Outcome, want = 0): Held | undefined {
    return this.#turn(worker, turn + 1, [{ ...outcome, job, claim }], want, LONG_MS);
  }

  /** The time of the next deadline. */
  get dueAt(): number {
    return Math.min(...this.keys(DEADLINE_PREFIX).map(deadlineTime));
  }

  /** Advances time, and fires each deadline on time. */
  pass(ms: number): void {
    const until = this.now + ms;
    while (this.now < until) this.tick(Math.max(0, Math.min(this.dueAt, until) - this.now));
  }

  keys(start: string): Bytes[] {
    return [...this.kvs.keys()].filter((key) => key.startsWith(start)).toSorted();
  }

  runOf(id: string): Run | undefined {
    const kv = this.kvs.get(`${this.prefix}R${id}` as Bytes);
    return kv && runRecord.decode(kv);
  }

  #turn(
    worker: string,
    turn: number,
    reports: Report[],
    want: number,
    claimMs: number,
  ): Held | undefined {
    this.run(queueSteps, [
      { do: "setPolicy", prefix: this.prefix, policy: { ...this.policy, claimMs } },
    ]);
    const { by, prefix, plan } = this;
    const step = {
      do: "turn",
      worker,
      by,
      turn,
      reports,
      leaves: want === 0,
      prefix,
      plan,
    } as const;
    const reply = this.#send((defers) => {
      const smallest = { ...step, defers, want: defers && reports.length > 0 ? 0 : want };
      return unwrapStep(this.run(sagaTurns, [smallest])[0]);
    });
    assert.equal(reply.is, "claimed");
    const [job] = reply.jobs;
    return job && { ...(job.payload as Assignment), worker, turn, job: job.name, claim: job.claim };
  }
}
