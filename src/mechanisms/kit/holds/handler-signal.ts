/**
 * The abort signal of a handler. It knows whether the handler has noticed the abort. Such a handler
 * may have left its loop early, so its return does not show that the work is whole.
 */
import type { QuorateError } from "../../../base/errors.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { reportAbortSeen } from "./enclosing.ts";
import { liveSignal } from "./live-signal.ts";

/** `AbortSignal.any` calls no public member of its signals. Only these fields of Node show that it has used one. */
const DEPENDANTS = privateField("kDependantSignals");
const REASON = privateField("kReason");

/** The signal is created on first use, because short work rarely reads it. */
export class HandlerSignal {
  /** The reason of the first abort. */
  reason: QuorateError | undefined;
  readonly #layer: CommitmentLayer;
  readonly #check: () => void;
  #controller: AbortController | undefined;
  #listeners: Set<unknown> | undefined;
  #wasSeen = false;

  /** `check` runs whenever the handler reads the signal's state, and may call `abort`. */
  constructor(layer: CommitmentLayer, check: () => void) {
    this.#layer = layer;
    this.#check = check;
  }

  /** `reason`, if the handler has read it, listened for it, or derived another signal from it. */
  get seenReason(): QuorateError | undefined {
    return this.#wasSeen ? this.reason : undefined;
  }

  /** Has no effect before the abort. */
  markSeen(): void {
    this.#wasSeen = this.reason !== undefined;
  }

  get(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      const { signal } = this.#controller;
      liveSignal(signal, this.#check, () => this.#onSeen());
      this.#listeners = trackListeners(signal);
      if (this.reason !== undefined) this.#fire(this.#controller);
    }
    return this.#controller.signal;
  }

  abort(reason: QuorateError): void {
    if (this.reason !== undefined) return;
    this.reason = reason;
    if (this.#controller === undefined) return;
    this.#wasSeen = Boolean(this.#listeners?.size) || hasDependants(this.#controller.signal);
    this.#fire(this.#controller);
  }

  #fire(controller: AbortController): void {
    controller.abort(this.reason);
    const get = (): unknown => {
      this.#onSeen();
      return this.reason;
    };
    if (REASON !== undefined) Object.defineProperty(controller.signal, REASON, { get });
  }

  #onSeen(): void {
    this.markSeen();
    reportAbortSeen(this.#layer, this.reason);
  }
}

function privateField(name: string): symbol | undefined {
  const fields = Object.getOwnPropertySymbols(new AbortController().signal);
  return fields.find(({ description }) => description === name);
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
