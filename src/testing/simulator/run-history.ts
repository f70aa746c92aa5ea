/**
 * Records the history of a run for the checker: keyspace calls, leases, watches, holds, resource
 * writes, state hashes and faults.
 *
 * Invariants:
 * - I1 Every operation on keys inside the scope is recorded. Other keys are ignored, because
 *   procedures change them.
 * - I2 Recording does not affect the run.
 * - I3 The operations of a killed process stay pending.
 */
import type { Watch, WatchBatch, WatchRequest } from "../../contract/keyspace.ts";
import type { Request } from "../../contract/requests.ts";
import { QuorateError } from "../../base/errors.ts";
import { check } from "../checker/check.ts";
import { isWithin } from "../checker/keyspace.ts";
import { isKeyspaceCall, type Answer, type Call } from "../checker/history/calls.ts";
import { historyOf } from "../checker/history/builder.ts";
import type { Header, History, HistoryEvent } from "../checker/history/history.ts";
import { formatHistory } from "../checker/history/lines.ts";
import type { Ending, Invocation, Recorder } from "./recorder.ts";
import type { Violation } from "./violation.ts";

/**
 * The checker gives up with an unknown verdict after this many search steps. A valid history of a
 * thousand events needs a few hundred steps.
 */
const STEPS_MAX = 200_000;

type Untimed<E> = E extends unknown ? Omit<E, "at"> : never;

/**
 * The progress of a process's latest watch on a key range. Used to detect whether the next watch
 * resumes from that point.
 */
interface WatchProgress {
  readonly name: string;
  /** All changes up to this revision were delivered. */
  readonly revision: number;
}

export class RunHistory implements Recorder {
  readonly header: Header;
  readonly #nowMs: () => number;
  readonly #events: HistoryEvent[] = [];
  /** For each pending call, maps `Invocation.id` to the id of its operation in the history. */
  readonly #open = new Map<number, number>();
  readonly #watches = new Map<string, WatchProgress>();
  #operations = 0;
  #watchCount = 0;

  /** `nowMs` returns the virtual time. */
  constructor(header: Header, nowMs: () => number) {
    this.header = header;
    this.#nowMs = nowMs;
  }

  record(event: Untimed<HistoryEvent>): void {
    this.#events.push({ ...event, at: this.#nowMs() } as HistoryEvent);
  }

  invoked({ id, process, request }: Invocation): void {
    const call = this.#callOf(request);
    if (call !== undefined) this.#open.set(id, this.begin(process, call));
  }
  ended(id: number, _atMs: number, ending: Ending): void {
    const op = this.#open.get(id);
    if (op === undefined) return;
    this.#open.delete(id);
    if (ending.kind === "ok") this.answer(op, ending.response as Answer);
    else this.record({ type: ending.kind, op, code: codeOf(ending.error) });
  }

  /** Records an invocation and returns the operation id. */
  begin(process: string, call: Call): number {
    const op = ++this.#operations;
    this.record({ type: "invoke", process, op, call });
    return op;
  }
  answer(op: number, answer: Answer): void {
    this.record({ type: "answer", op, answer });
  }
  /** Records that operation `op` failed but may have taken effect. */
  fail(op: number, error: unknown): void {
    this.record({ type: "indefinite", op, code: codeOf(error) });
  }

  #callOf(request: Request): Call | undefined {
    const call = request as Call;
    const { scope } = this.header;
    if (!isKeyspaceCall(call) || (scope !== undefined && !isWithin(call, scope))) return undefined;
    return call;
  }

  /** Wraps `watch` so that each batch is recorded when the consumer reads it. */
  recordWatch(process: string, request: WatchRequest, watch: Watch): Watch {
    const { key, end, startRevision, prevKv, without, fragment } = request;
    const { scope } = this.header;
    if (scope !== undefined && !isWithin({ kind: "range", key, end }, scope)) return watch;
    const name = `${process}-${++this.#watchCount}`;
    const range = `${process} ${key} ${end ?? ""}`;
    const from = (startRevision ?? 0) > 0 ? startRevision : undefined;
    const before = this.#watches.get(range);
    const resumes = before !== undefined && before.revision + 1 === from ? before.name : undefined;
    const fields = { process, key, end, from, prevKv, without, fragment, resumes };
    this.record({ type: "watch", watch: name, ...fields });
    const ready = watch.ready.then((revision) => {
      this.record({ type: "watching", watch: name, revision });
      return revision;
    });
    ready.catch(() => {});
    return { ready, [Symbol.asyncIterator]: () => this.#batches(name, range, watch) };
  }

  async *#batches(name: string, range: string, watch: Watch): AsyncGenerator<WatchBatch, void> {
    for await (const batch of watch) {
      const { revision, events, partial } = batch;
      this.record({ type: "batch", watch: name, revision, events, partial: partial || undefined });
      if (!partial) this.#watches.set(range, { name, revision });
      yield batch;
    }
  }

  /**
   * Checks the history and returns the first violation, if any. An unknown verdict counts as a
   * violation.
   */
  findViolation(): Omit<Violation, "atMs"> | undefined {
    const { result, verdicts } = check(this.build(), { stepsMax: STEPS_MAX });
    if (result === "valid") return undefined;
    const [first] = verdicts
      .flatMap(({ violations }) => violations)
      .toSorted((a, b) => a.place - b.place);
    if (first !== undefined) return { rule: first.rule, text: first.what };
    const undecided = verdicts.filter((each) => each.result === "unknown");
    const text = `the step limit was reached in: ${undecided.map((each) => each.check).join(", ")}`;
    return { rule: "HIST-UNKNOWN", text };
  }

  build(): History {
    return historyOf(this.#events, this.header);
  }
  /** Formats the history as JSON lines. */
  text(): string {
    return formatHistory(this.#events, this.header);
  }
}

function codeOf(error: unknown): string | undefined {
  return QuorateError.is(error) ? error.code : undefined;
}
