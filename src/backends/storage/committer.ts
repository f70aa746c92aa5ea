/**
 * Reads, evaluates and writes a batch of procedure calls inside one transaction of the storage.
 * The storage runs one transaction at a time, so a batch cannot conflict.
 */
import { asFailure, QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { TxnRequest, TxnResponse } from "../../contract/requests.ts";
import { validateRequest } from "../../contract/validate.ts";
import {
  evaluate,
  type Evaluation,
  type Outcome,
  type ReadCache,
  wrote,
} from "../optimistic/batch.ts";
import {
  type CallQueue,
  earliestDeadline,
  type QueuedCall,
  sharedTimeoutMs,
} from "../optimistic/call-queue.ts";
import { contentionFailure, FETCHES_MAX, fetchInto } from "../optimistic/fetch.ts";
import type { Committer } from "../optimistic/pump.ts";
import { operation } from "../optimistic/reads.ts";
import { execute } from "./requests.ts";
import type { Rows } from "./rows.ts";
import type { Transactions } from "./transactions.ts";

interface Ports {
  readonly clock: Clock;
  readonly entropy: Entropy;
}

export class StorageCommitter implements Committer {
  readonly #queue: CallQueue;
  readonly #transactions: Transactions;
  readonly #ports: Ports;

  constructor(queue: CallQueue, transactions: Transactions, ports: Ports) {
    this.#queue = queue;
    this.#transactions = transactions;
    this.#ports = ports;
  }

  async attempt(calls: readonly QueuedCall[]): Promise<void> {
    const { clock, entropy } = this.#ports;
    let outcomes: readonly Outcome[] = [];
    let isOver = false;
    // The storage may roll back and run this again.
    const work = async (rows: Rows): Promise<TxnResponse> => {
      const evaluation = await this.#evaluate(calls, rows);
      // A transaction can outlast its timeout. Its calls may be in a later batch by now.
      if (!isOver) {
        outcomes = evaluation.outcomes;
        calls.forEach((call, at) => (call.state.sent = wrote(outcomes[at])));
      }
      const success = [...evaluation.writes.values()].map(operation);
      const commit: TxnRequest = { kind: "txn", compare: [], success, failure: [] };
      const invalid = validateRequest(commit);
      if (invalid !== undefined) throw new QuorateError(invalid);
      return (await execute(rows, commit, entropy)) as TxnResponse;
    };
    try {
      const { revision } = await this.#transactions.commit(work, {
        timeoutMs: sharedTimeoutMs(calls, clock.monotonicMs()),
        isRenewal: calls.every((call) => call.isRenewal),
        deadline: () => earliestDeadline(calls.filter((_, at) => wrote(outcomes[at]))),
      });
      this.#queue.complete(calls.slice(0, outcomes.length), outcomes, revision);
    } catch (error) {
      const failure = asFailure(error, this.#transactions.label);
      const outcome = outcomes.some(wrote) ? failure.outcome : "definite";
      this.#queue.failCommit(calls, outcomes, { ...failure, outcome });
    } finally {
      isOver = true;
    }
  }

  /** Evaluates the calls, fetches the reads that they missed, and repeats until none is missing. */
  async #evaluate(calls: readonly QueuedCall[], rows: Rows): Promise<Evaluation> {
    const { label, nowMs } = this.#transactions;
    const context = { now: nowMs, tokenBase: rows.tokenBase };
    const cache: ReadCache = { revision: rows.revision, results: new Map() };
    const read = (request: TxnRequest): Promise<TxnResponse> =>
      execute(rows, request, this.#ports.entropy) as Promise<TxnResponse>;
    for (let fetches = 0; fetches < FETCHES_MAX; fetches++) {
      const evaluation = evaluate(calls, cache, context);
      if (evaluation.missing.length === 0) return evaluation;
      await fetchInto(cache, evaluation.missing, read);
    }
    const what = `needs more than ${FETCHES_MAX} reads that depend on each other`;
    throw new QuorateError(contentionFailure(calls[0] as QueuedCall, label, what));
  }
}
