/** Runs the saga's procedures on a Map, and checks each transaction against the limits of etcd. */
import assert from "node:assert/strict";
import { evaluate, type ReadCache } from "../../../../src/backends/optimistic/batch.ts";
import { readName, sortAndLimit } from "../../../../src/backends/optimistic/reads.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
import { after, type Bytes, EMPTY } from "../../../../src/base/bytes.ts";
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
import type { Assignment } from "../../../../src/mechanisms/agreement/saga/runs.ts";
import type { Report } from "../../../../src/mechanisms/assignment/queue/reports.ts";
import { unwrapStep } from "../../../../src/mechanisms/kit/batch.ts";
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

export class SagaStore extends ProcedureStore {
  /** The steps of all workers. */
  plan: readonly PlannedStep[];
  by = "worker";
  /** If set, each run is a tenant of its own, and the saga has all limits. */
  hasTenants = false;
  #workers = 0;

  constructor(plan: readonly PlannedStep[]) {
    super();
    this.plan = plan;
  }

  override run<A, R>(procedure: Procedure<A, R>, args: A): R {
    const call = { procedure, args: encodeArgs(args, procedure.name), prefix: EMPTY };
    const cache: ReadCache = { revision: this.revision, results: new Map() };
    for (;;) {
      const { missing, outcomes, writes } = evaluate([call], cache, {
        now: this.now,
        tokenBase: 0,
      });
      for (const read of missing) {
        const { key: from, end = after(from) } = read;
        const kvs = [...this.kvs.values()].filter(({ key }) => key >= from && key < end);
        cache.results.set(readName(read), { read, kvs: sortAndLimit(read, kvs) });
      }
      if (missing.length > 0) continue;
      if (outcomes[0]?.kind === "thrown") throw new QuorateError(outcomes[0].failure);
      const values = [...writes.values()].map((write) => (write.kind === "put" ? write.value : ""));
      const bytes = [...writes.keys(), ...values].reduce((sum, { length }) => sum + length, 0);
      assert.ok(bytes < REQUEST_BYTES_MAX, `${procedure.name} writes ${bytes} bytes`);
      return super.run(procedure, args);
    }
  }

  /** Returns "ok", or the reason of a refusal. */
  request(id: string, request: RunRequest): string {
    const reply = unwrapStep(this.run(sagaRequests, [{ ...request, prefix: PREFIX, id }])[0]);
    return reply.is === "refused" ? reply.reason : reply.is;
  }

  get #policy() {
    const limits = { maxWaiting: 999, perTenant: { concurrency: 8, rate: "999/s" } } as const;
    return { keepMs: KEEP_MS, ...(this.hasTenants && limits) };
  }

  start(id: string, input?: unknown): string {
    return this.request(id, {
      do: "start",
      input,
      nonce: "nonce",
      tenant: this.hasTenants ? id : undefined,
      policy: this.#policy,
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
    const kv = this.kvs.get(`${PREFIX}R${id}` as Bytes);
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
      { do: "setPolicy", prefix: PREFIX, policy: { ...this.#policy, claimMs } },
    ]);
    const step = { worker, by: this.by, turn, reports, want, leaves: want === 0 };
    const all = this.run(sagaTurns, [{ do: "turn", ...step, prefix: PREFIX, plan: this.plan }]);
    const reply = unwrapStep(all[0]);
    assert.equal(reply.is, "claimed");
    const [job] = reply.jobs;
    return job && { ...(job.payload as Assignment), worker, turn, job: job.name, claim: job.claim };
  }
}
