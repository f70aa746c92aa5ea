/**
 * Indexes indefinite operations (those whose outcome is unknown) by the keys they may have changed.
 * To find the cause of an observed change, the checker then tries only the operations that could
 * have made it.
 *
 * Invariants:
 * - I1 A lookup returns every operation that could have made the change.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { KeyValue, TxnOperation } from "../../contract/requests.ts";
import type { KeyspaceCall } from "./history/calls.ts";
import type { Operation } from "./history/history.ts";

const NONE: readonly Operation[] = [];

export class GuessIndex {
  readonly #all: readonly Operation[];
  /** Puts with a known value, by key and value. */
  readonly #puts = new Map<string, Operation[]>();
  /** Other operations on individual keys, listed under each of their keys. */
  readonly #byKey = new Map<string, Operation[]>();
  /** Range deletes and lease revocations, which may change any key. */
  readonly #anyKey: Operation[] = [];

  constructor(guesses: readonly Operation[]) {
    this.#all = guesses;
    for (const guess of guesses) this.#add(guess);
  }

  #add(guess: Operation): void {
    const call = guess.call as KeyspaceCall;
    if (call.kind === "put" && call.ignoreValue !== true)
      return appendTo(this.#puts, putName(call.key, call.value), guess);
    const keys = changedKeys(call);
    if (keys === undefined) this.#anyKey.push(guess);
    else for (const key of new Set(keys)) appendTo(this.#byKey, key, guess);
  }

  /**
   * Returns the operations that could have made the change `seen`, or all operations if no change
   * was seen.
   */
  candidatesFor(seen: readonly [Bytes, KeyValue | undefined] | undefined): Iterable<Operation> {
    if (seen === undefined) return this.#all;
    const [key, kv] = seen;
    const puts = kv === undefined ? NONE : (this.#puts.get(putName(key, kv.value)) ?? NONE);
    return [...puts, ...(this.#byKey.get(key) ?? NONE), ...this.#anyKey];
  }
}

function appendTo(lists: Map<string, Operation[]>, name: string, guess: Operation): void {
  const list = lists.get(name);
  if (list === undefined) lists.set(name, [guess]);
  else list.push(guess);
}

function putName(key: Bytes, value: Bytes): string {
  return `${key.length} ${key}${value}`;
}

/** Returns the keys that `call` can change, or undefined if it can change any key. */
function changedKeys(call: KeyspaceCall): readonly Bytes[] | undefined {
  switch (call.kind) {
    case "put":
      return [call.key];
    case "deleteRange":
      return call.end === undefined ? [call.key] : undefined;
    case "txn": {
      const keys: Bytes[] = [];
      for (const operation of [...call.success, ...call.failure] as readonly TxnOperation[]) {
        const own = operation.kind === "range" ? [] : changedKeys(operation);
        if (own === undefined) return undefined;
        keys.push(...own);
      }
      return keys;
    }
    default:
      return undefined;
  }
}
