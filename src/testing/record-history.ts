/** Records what the clients of any system saw, for `checkHistory` and `quorate check`. */
import { fail } from "../base/errors.ts";
import { requireKnownOptions } from "../contract/call-options.ts";
import { callField } from "./checker/history/call-fields.ts";
import type { Answer, Call, TransactionStep } from "./checker/history/calls.ts";
import { string } from "./checker/history/fields.ts";
import { DEFAULT_HEADER, type HistoryEvent } from "./checker/history/history.ts";
import { formatHistory } from "./checker/history/lines.ts";

const OBJECT = "history";

/** What a read found. Null and undefined both mean that the key has no value. */
type Found = string | null | undefined;

/**
 * Each method records a call of `process`, runs `perform`, and records how it ended. An error is
 * thrown again. It counts as an unknown outcome, unless it has `outcome: "definite"`.
 *
 * A call that cannot be recorded throws INVALID. From then on, `events` and `toString` throw it too,
 * because a test that catches the errors of its system would otherwise pass without that call.
 */
export interface HistoryRecorder {
  /** The events so far. Pass them to `checkHistory`. */
  readonly events: readonly HistoryEvent[];
  write(process: string, key: string, value: string, perform: () => unknown): Promise<void>;
  /** Set `final` once all faults have healed, and all writes have had time to spread. */
  read(
    process: string,
    key: string,
    perform: () => Found | Promise<Found>,
    options?: { readonly final?: boolean | undefined },
  ): Promise<string | null>;
  /** `perform` runs `steps` as one transaction, and returns what its reads found, in order. */
  transact(
    process: string,
    steps: readonly TransactionStep[],
    perform: () => readonly Found[] | Promise<readonly Found[]>,
  ): Promise<readonly (string | null)[]>;
  /** Returns the contents of a file for `quorate check`. */
  toString(): string;
}

/** Starts an empty history, in which no key has a value. All calls must be made through this one object. */
export function recordHistory(): HistoryRecorder {
  const events: HistoryEvent[] = [];
  const startMs = performance.now();
  // Each simulated process has its own clock, so keep the timestamps from decreasing.
  const now = (): number => Math.max(events.at(-1)?.at ?? 0, performance.now() - startMs);
  let calls = 0;
  let misuse: unknown;
  /** Runs a validation, and remembers the first one that fails. */
  function validated<T>(validate: () => T): T {
    try {
      return validate();
    } catch (error) {
      misuse ??= error;
      throw error;
    }
  }
  function completeEvents(): readonly HistoryEvent[] {
    if (misuse !== undefined) throw misuse;
    return events;
  }
  async function record<R, A extends Answer>(
    process: string,
    given: Call,
    perform: () => R | Promise<R>,
    answerOf: (result: R) => A,
  ): Promise<A> {
    const call = validated(() => copyCall(process, given, perform));
    const op = ++calls;
    events.push({ type: "invoke", at: now(), process, op, call });
    try {
      const result = await perform();
      const answer = validated(() => answerOf(result));
      events.push({ type: "answer", at: now(), op, answer });
      return answer;
    } catch (error) {
      const isDefinite = (error as { outcome?: unknown } | undefined)?.outcome === "definite";
      events.push({ type: isDefinite ? "definite" : "indefinite", at: now(), op });
      throw error;
    }
  }
  return {
    get events() {
      return completeEvents();
    },
    write: async (process, key, value, perform) => {
      const written = validated(() => valueOf(value, "definite"));
      await record(process, { kind: "write", key, value: written }, perform, () => ({}));
    },
    read: async (process, key, perform, options = {}) => {
      validated(() => requireKnownOptions(OBJECT, options, { final: true }));
      const call = { kind: "read", key, final: options.final } as const;
      const answerOf = (found: Found) => ({ value: valueOf(found, "definite") });
      return (await record(process, call, perform, answerOf)).value;
    },
    transact: async (process, steps, perform) => {
      const { values } = await record(process, { kind: "transact", steps }, perform, valuesOf);
      return [...values];
    },
    toString: () => formatHistory(completeEvents(), DEFAULT_HEADER),
  };
}

/** Validates the arguments of a call. Returns a copy, because the caller may reuse its steps. */
function copyCall(process: string, call: Call, perform: unknown): Call {
  string.read(process, `${OBJECT}: process`);
  if ("key" in call) string.read(call.key, `${OBJECT}: key`);
  if (typeof perform === "function") return callField.read(call, `${OBJECT}: call`);
  const remedy = "Give a function that starts the operation, such as () => store.get(key).";
  throw fail("INVALID", { object: OBJECT, what: "perform is not a function", remedy });
}

function valuesOf(found: readonly Found[]): { readonly values: readonly (string | null)[] } {
  if (Array.isArray(found)) return { values: found.map((each) => valueOf(each, "indefinite")) };
  const remedy = "Return what its reads found, or [] if it has none.";
  const what = "the transaction did not return a list";
  throw fail("INVALID", { object: OBJECT, what, remedy, outcome: "indefinite" });
}

function valueOf(found: Found, outcome: "definite" | "indefinite"): string | null {
  if (typeof found === "string" || found === null || found === undefined) return found ?? null;
  const remedy = "Give a string, such as JSON.stringify(value).";
  const what = `cannot record a value of the type ${typeof found}`;
  throw fail("INVALID", { object: OBJECT, what, remedy, outcome });
}
