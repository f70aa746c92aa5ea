/**
 * The abort signal of a handler. It knows whether the handler has noticed the abort. Such a handler
 * may have left its loop early, so its return does not show that the work is whole.
 */
import type { QuorateError } from "../../../base/errors.ts";
import { liveSignal } from "./live-signal.ts";

/** Reads made through a signal from `AbortSignal.any` are invisible. Only this field of Node shows that one exists. */
const DEPENDANTS = Object.getOwnPropertySymbols(new AbortController().signal).find(
  ({ description }) => description === "kDependantSignals",
);

/** The signal is created on first use, because short work rarely reads it. */
export class HandlerSignal {
  /** The reason of the first abort. */
  reason: QuorateError | undefined;
  readonly #check: () => void;
  #controller: AbortController | undefined;
  #listeners: Set<unknown> | undefined;
  #wasSeen = false;

  /** `check` runs whenever the handler reads the signal's state, and may call `abort`. */
  constructor(check: () => void) {
    this.#check = check;
  }

  /** `reason`, if the handler has read it, listened for it, or derived another signal from it. */
  get seenReason(): QuorateError | undefined {
    return this.#wasSeen ? this.reason : undefined;
  }

  get(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      const { signal } = this.#controller;
      liveSignal(signal, this.#check, () => void (this.#wasSeen = true));
      this.#listeners = trackListeners(signal);
      if (this.reason !== undefined) this.#controller.abort(this.reason);
    }
    return this.#controller.signal;
  }

  abort(reason: QuorateError): void {
    if (this.reason !== undefined) return;
    this.reason = reason;
    if (this.#controller === undefined) return;
    this.#wasSeen = Boolean(this.#listeners?.size) || hasDependants(this.#controller.signal);
    this.#controller.abort(reason);
  }
}

/** Returns a set that always has the listeners of `signal`. */
function trackListeners(signal: AbortSignal): Set<unknown> {
  const listeners = new Set<unknown>();
  const add = signal.addEventListener.bind(signal);
  const remove = signal.removeEventListener.bind(signal);
  signal.addEventListener = (...args: Parameters<typeof add>): void => {
    listeners.add(args[1]);
    add(...args);
  };
  signal.removeEventListener = (...args: Parameters<typeof remove>): void => {
    listeners.delete(args[1]);
    remove(...args);
  };
  return listeners;
}

function hasDependants(signal: AbortSignal): boolean {
  const dependants = DEPENDANTS && (Reflect.get(signal, DEPENDANTS) as Set<unknown> | undefined);
  return Boolean(dependants?.size);
}
