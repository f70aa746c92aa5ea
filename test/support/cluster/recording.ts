/** Records the clients' requests and replies as a history for the checker. */
import type { Reply } from "../../../src/contract/requests.ts";
import type { Answer, Call } from "../../../src/testing/checker/history/calls.ts";
import type { HistoryEvent } from "../../../src/testing/checker/history/history.ts";
import type { Scheduler } from "./scheduler.ts";

type Untimed<E> = E extends unknown ? Omit<E, "at"> : never;

export class Recording {
  readonly events: HistoryEvent[] = [];
  readonly #scheduler: Scheduler;
  #operations = 0;
  #watches = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  record(event: Untimed<HistoryEvent>): void {
    this.events.push({ ...event, at: this.#scheduler.nowMs } as HistoryEvent);
  }

  /** Records the start of a call and returns its operation id. */
  recordCall(process: string, call: Call): number {
    const op = ++this.#operations;
    this.record({ type: "invoke", process, op, call });
    return op;
  }

  recordResult(op: number, answer: Answer): void {
    this.record({ type: "answer", op, answer });
  }

  /**
   * Records the outcome of a keyspace call. An undefined `reply` means that the outcome is unknown.
   */
  recordReply(op: number, reply: Reply | undefined): void {
    if (reply === undefined) this.record({ type: "indefinite", op });
    else if (reply.ok) this.recordResult(op, reply.response as Answer);
    else this.record({ type: reply.failure.outcome, op, code: reply.failure.code });
  }

  watchName(): string {
    return `w${++this.#watches}`;
  }
}
