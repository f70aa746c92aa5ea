/**
 * Imports register histories from other tools: Jepsen's log lines
 * (`jepsen.util - 0 :invoke :write 3`), Jepsen's EDN maps, and porcupine's key-value maps, which
 * have a `:key`.
 *
 * `:fail` is a definite error. As in porcupine, a `cas` that fails without a reason means that the
 * value did not match.
 *
 * Invariants:
 * - I1 A process has at most one pending operation. `:info` ends that operation as indefinite.
 * - I2 Lines that do not describe an operation are skipped. A malformed operation throws INVALID
 *   with the line number.
 *
 * Source: jepsen-io/history, README; anishathalye/porcupine, test_data.
 */
import { HistoryBuilder } from "./builder.ts";
import type { Answer, RegisterCall, RegisterValue } from "./calls.ts";
import { type Edn, readEdn, formatEdn } from "./edn.ts";
import { invalidHistory } from "./fields.ts";
import type { History, HistoryEvent } from "./history.ts";

export interface ImportOptions {
  /** Whether values are `[key value]` pairs, as in jepsen.independent. */
  readonly keyed?: boolean | undefined;
}

/** A parsed log line or EDN map. */
interface Step {
  readonly process: string;
  readonly type: string;
  readonly verb: string;
  readonly value: Edn;
  readonly key: string | undefined;
  readonly failed: boolean;
  readonly at: number | undefined;
}

const LOG_LINE = /jepsen\.util(?:\s+-|:)\s+(\S+)\s+:(invoke|ok|fail|info)\s+:(\S+)\s*(.*)$/;
const NS_IN_MS = 1e-6;

export class ImportReader {
  readonly #keyed: boolean;
  readonly #open = new Map<string, { readonly op: number; readonly call: RegisterCall }>();
  #builder: HistoryBuilder | undefined;
  #line = 0;
  #ops = 0;
  #at = 0;
  #timed = false;

  constructor(options: ImportOptions = {}) {
    this.#keyed = options.keyed ?? false;
  }

  push(line: string): void {
    this.#line++;
    const where = `line ${this.#line}`;
    const step = parseStep(line, where);
    if (step === undefined) return;
    if (this.#builder === undefined) {
      this.#timed = step.at !== undefined;
      this.#builder = new HistoryBuilder({ unitMs: this.#timed ? NS_IN_MS : 1, marginMs: 0 });
    }
    this.#at = this.#timed ? Math.max(this.#at, step.at ?? 0) : this.#at + 1;
    const event = this.#event(step, where);
    if (event !== undefined) this.#builder.add(event, where);
  }

  #event(step: Step, where: string): HistoryEvent | undefined {
    const { process, type } = step;
    const at = this.#at;
    if (!/^\d+$/.test(process)) return this.#fault(step);
    const open = this.#open.get(process);
    if (type === "invoke") {
      if (open !== undefined)
        throw invalidHistory(
          where,
          `invokes an operation while process ${process} has one pending`,
        );
      const call = callOf(step, this.#keyed, where);
      const op = ++this.#ops;
      this.#open.set(process, { op, call });
      return { type: "invoke", at, process, op, call };
    }
    if (open === undefined)
      throw invalidHistory(where, `ends an operation that process ${process} did not invoke`);
    this.#open.delete(process);
    const { op, call } = open;
    if (type === "info") return { type: "indefinite", at, op, code: codeOf(step.value) };
    if (type === "ok")
      return { type: "answer", at, op, answer: answerOf(call, step, this.#keyed, where) };
    const compared = call.kind === "cas" && !step.failed;
    if (compared) return { type: "answer", at, op, answer: { done: false } };
    return { type: "definite", at, op, code: codeOf(step.value) };
  }

  #fault({ process, verb, value }: Step): HistoryEvent {
    const phase = /start/.test(verb) ? "begin" : /stop|heal|end/.test(verb) ? "end" : "once";
    const what = value === null ? verb : `${verb} ${formatEdn(value)}`;
    return { type: "fault", at: this.#at, fault: process, what, phase };
  }

  end(): History {
    if (this.#builder === undefined)
      throw invalidHistory("log", "has no line that describes an operation");
    return this.#builder.build();
  }
}

function parseStep(line: string, where: string): Step | undefined {
  const found = LOG_LINE.exec(line);
  if (found !== null) {
    const [, who = "", type = "", verb = "", rest = ""] = found;
    const value = readEdn(rest, where) ?? null;
    const failed = codeOf(value) !== undefined || hasErrorColumn(rest, where);
    return {
      process: who.replace(/^:/, ""),
      type,
      verb,
      value,
      key: undefined,
      failed,
      at: undefined,
    };
  }
  if (!/^\s*\[?\s*(#[\w.]+)?\{.*:process/.test(line)) return undefined;
  const edn = readEdn(line.replace(/^\s*\[/, ""), where);
  if (typeof edn !== "object" || edn === null || !("map" in edn))
    throw invalidHistory(where, "is not a valid EDN map");
  const { map } = edn;
  const word = (name: string): string => formatEdn(map.get(name) ?? null).replace(/^:/, "");
  const time = map.get(":time");
  const key = map.get(":key");
  return {
    process: word(":process"),
    type: word(":type"),
    verb: word(":f"),
    value: map.get(":value") ?? null,
    key: key === undefined ? undefined : formatEdn(key),
    failed: map.has(":error"),
    at: typeof time === "number" ? time : undefined,
  };
}

/** Reports whether text follows the value. Jepsen prints an error there, which need not be EDN. */
function hasErrorColumn(rest: string, where: string): boolean {
  const all = readEdn(`[${rest}]`, where);
  return !(typeof all === "object" && all !== null && "items" in all && all.items.length <= 1);
}

function codeOf(value: Edn): string | undefined {
  const isWord = typeof value === "object" && value !== null && "word" in value;
  return isWord ? value.word.replace(/^:/, "") : undefined;
}

/**
 * Extracts the key and value from a log entry. If `keyed` is set, the entry's value is a
 * `[key value]` pair.
 */
function keyAndValue(step: Step, keyed: boolean, where: string): { key?: string; value: Edn } {
  if (step.key !== undefined) return { key: step.key, value: step.value };
  if (!keyed) return { value: step.value };
  const { value } = step;
  if (
    typeof value !== "object" ||
    value === null ||
    !("items" in value) ||
    value.items.length !== 2
  )
    throw invalidHistory(where, `has the value ${formatEdn(value)}, which is not [key value]`);
  return { key: formatEdn(value.items[0] ?? null), value: value.items[1] ?? null };
}

/**
 * Converts an EDN value to a register value. Key-value logs use the empty string for a missing key.
 */
function valueOf(edn: Edn): RegisterValue {
  return edn === null || edn === "" ? null : formatEdn(edn);
}

function callOf(step: Step, keyed: boolean, where: string): RegisterCall {
  const { key, value } = keyAndValue(step, keyed, where);
  switch (step.verb) {
    case "read":
    case "get":
      return { kind: "read", key };
    case "write":
    case "put":
      return { kind: "write", key, value: valueOf(value) };
    case "append":
      return { kind: "append", key, value: valueOf(value) ?? "" };
    case "cas": {
      const items =
        typeof value === "object" && value !== null && "items" in value ? value.items : [];
      if (items.length !== 2)
        throw invalidHistory(where, `compares with ${formatEdn(value)}, not [from to]`);
      return { kind: "cas", key, from: valueOf(items[0] ?? null), to: valueOf(items[1] ?? null) };
    }
    default:
      throw invalidHistory(where, `has the operation ${step.verb}, which registers do not support`);
  }
}

function answerOf(call: RegisterCall, step: Step, keyed: boolean, where: string): Answer {
  if (call.kind === "cas") return { done: true };
  if (call.kind !== "read") return {};
  return { value: valueOf(keyAndValue(step, keyed, where).value) };
}
