/**
 * Builds a history from events. Pairs invocations with their returns and groups the events of each
 * watch.
 *
 * Invariants:
 * - I1 An operation is invoked exactly once. After that, it returns at most once.
 * - I2 Timestamps never decrease.
 * - I3 A watch has no events before it was requested or after it has ended.
 */
import { must } from "../../../base/assert.ts";
import type { Answer, Call } from "./calls.ts";
import { invalidHistory } from "./fields.ts";
import {
  DEFAULT_HEADER,
  type Answered,
  type Delivered,
  type Failed,
  type Fault,
  type Header,
  type History,
  type HistoryEvent,
  type Invoked,
  type Lost,
  type Observed,
  type Operation,
  type OperationOutcome,
  type Indexed,
  type StateHash,
  type WatchRequested,
  type WatchEnded,
  type WatchConfirmed,
  type WatchStream,
} from "./history.ts";

interface OpenWatch {
  readonly requested: Indexed<WatchRequested>;
  confirmed: Indexed<WatchConfirmed> | undefined;
  readonly batches: Indexed<Delivered>[];
  ended: Indexed<WatchEnded> | undefined;
}
interface OpenOperation {
  readonly event: Invoked;
  readonly place: number;
  /** Index in `#operations`. */
  readonly at: number;
}

export class HistoryBuilder {
  readonly #header: Header;
  readonly #operations: (Operation | undefined)[] = [];
  readonly #open = new Map<number, OpenOperation>();
  readonly #used = new Set<number>();
  readonly #watches = new Map<string, OpenWatch>();
  readonly #states: Indexed<StateHash>[] = [];
  readonly #losses: Indexed<Lost>[] = [];
  readonly #observations: Indexed<Observed>[] = [];
  readonly #faults: Indexed<Fault>[] = [];
  readonly #times: number[] = [];

  constructor(header: Header = DEFAULT_HEADER) {
    this.#header = header;
  }

  /** Returns the call of operation `op` if the operation is still pending. */
  callOf(op: number): Call | undefined {
    return this.#open.get(op)?.event.call;
  }

  /**
   * Appends an event. `where` identifies the event in error messages. Throws INVALID if the event
   * is inconsistent with the earlier events.
   */
  add(event: HistoryEvent, where = `event ${this.#times.length + 1}`): void {
    const place = this.#times.length;
    const at = event.at * this.#header.unitMs;
    if (at < (this.#times.at(-1) ?? Number.NEGATIVE_INFINITY))
      throw invalidHistory(`${where}.at`, "is before the time of the previous event");
    this.#dispatch(event, place, where);
    this.#times.push(at);
  }

  #dispatch(event: HistoryEvent, place: number, where: string): void {
    switch (event.type) {
      case "invoke":
        return this.#invoke(event, place, where);
      case "answer":
      case "definite":
      case "indefinite":
        return this.#return(event, place, where);
      case "watch":
        if (this.#watches.has(event.watch))
          throw invalidHistory(where, `starts watch ${event.watch} again`);
        this.#watches.set(event.watch, {
          requested: { ...event, place },
          confirmed: undefined,
          batches: [],
          ended: undefined,
        });
        return;
      case "watching":
        this.#watch(event.watch, where).confirmed ??= { ...event, place };
        return;
      case "batch":
        this.#watch(event.watch, where).batches.push({ ...event, place });
        return;
      case "watch-ended":
        this.#watch(event.watch, where).ended = { ...event, place };
        return;
      case "state":
        return void this.#states.push({ ...event, place });
      case "lost":
        return void this.#losses.push({ ...event, place });
      case "observed":
        return void this.#observations.push({ ...event, place });
      case "fault":
        return void this.#faults.push({ ...event, place });
    }
  }

  #watch(name: string, where: string): OpenWatch {
    const watch = this.#watches.get(name);
    if (watch === undefined)
      throw invalidHistory(where, `refers to watch ${name}, which was never started`);
    if (watch.ended !== undefined)
      throw invalidHistory(where, `refers to watch ${name}, which has ended`);
    return watch;
  }

  #invoke(event: Invoked, place: number, where: string): void {
    if (this.#used.has(event.op))
      throw invalidHistory(where, `invokes operation ${event.op} again`);
    this.#used.add(event.op);
    this.#open.set(event.op, { event, place, at: this.#operations.length });
    this.#operations.push(undefined);
  }

  #return(event: Answered | Failed, place: number, where: string): void {
    const open = this.#open.get(event.op);
    if (open === undefined)
      throw invalidHistory(where, `refers to operation ${event.op}, which is not pending`);
    if (event.type === "answer") requireAllValues(open.event.call, event.answer, where);
    this.#open.delete(event.op);
    const outcome: OperationOutcome =
      event.type === "answer"
        ? { kind: "answer", answer: event.answer }
        : { kind: event.type, code: event.code };
    const known = event.type !== "indefinite";
    this.#operations[open.at] = this.#operation(open, outcome, {
      returned: known ? place : Number.POSITIVE_INFINITY,
      returnedAt: known ? event.at * this.#header.unitMs : Number.POSITIVE_INFINITY,
      failed: event.type === "answer" ? undefined : place,
    });
  }

  /**
   * Builds an operation record. Lists every field instead of spreading, so that V8 gives all
   * operations the same object shape. A history may have millions of operations.
   */
  #operation(
    { event, place, at }: OpenOperation,
    outcome: OperationOutcome,
    end: Pick<Operation, "returned" | "returnedAt" | "failed">,
  ): Operation {
    return {
      id: event.op,
      index: at,
      process: event.process,
      call: event.call,
      invoked: place,
      invokedAt: event.at * this.#header.unitMs,
      returned: end.returned,
      returnedAt: end.returnedAt,
      failed: end.failed,
      outcome,
    };
  }

  /**
   * Returns the history. Operations that are still pending are marked indefinite (outcome unknown).
   */
  build(): History {
    const end = {
      returned: Number.POSITIVE_INFINITY,
      returnedAt: Number.POSITIVE_INFINITY,
      failed: undefined,
    };
    for (const open of this.#open.values())
      this.#operations[open.at] = this.#operation(open, { kind: "indefinite" }, end);
    const watches: WatchStream[] = [...this.#watches.values()];
    return {
      header: this.#header,
      events: this.#times.length,
      operations: this.#operations.map((each) => must(each, "an operation without an invocation")),
      watches,
      states: this.#states,
      losses: this.#losses,
      observations: this.#observations,
      faults: this.#faults,
      times: Float64Array.from(this.#times),
    };
  }
}

function requireAllValues(call: Call, answer: Answer, where: string): void {
  if (call.kind !== "transact") return;
  const reads = call.steps.filter(({ kind }) => kind === "read").length;
  const values = "values" in answer && Array.isArray(answer.values) ? answer.values.length : "no";
  if (values !== reads) throw invalidHistory(where, `has ${values} values for ${reads} reads`);
}

/**
 * Builds a history from `events`. Throws INVALID if the events are out of order or inconsistent.
 */
export function historyOf(
  events: Iterable<HistoryEvent>,
  header: Header = DEFAULT_HEADER,
): History {
  const builder = new HistoryBuilder(header);
  for (const event of events) builder.add(event);
  return builder.build();
}
