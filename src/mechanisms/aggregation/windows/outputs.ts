/** What a windows job publishes: results, late events, and what it could not compute. */
import { utf8 } from "../../../base/bytes.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { encodeEvent } from "../../ordering/topic/segment.ts";
import type { Mismatch } from "../../kit/values/typed-values.ts";
import type { ClosedWindow } from "./operator.ts";
import { Broken } from "./slices.ts";

/** One closed window. It includes `startAt` and excludes `endAt`. */
export interface WindowResult<Value = unknown> {
  /** Empty if the definition has no `key`. */
  readonly key: string;
  readonly startAt: Date;
  readonly endAt: Date;
  /** The result of each aggregate, under its name. */
  readonly value: Value;
}

/** An event of the source. */
export interface SourceEvent {
  readonly partition: number;
  readonly position: number;
  /** As it is stored in the source. Absent if it has more than 128 KiB. */
  readonly payload?: unknown;
}

/** An event that came after one of its windows had closed. */
export interface LateEvent<T = unknown> extends SourceEvent {
  /** Undefined if it is too large to copy, or if the reader's schema of the source refuses it. */
  readonly payload?: T | undefined;
  /** The stored payload, if that schema refuses it. */
  readonly mismatch?: { readonly payload?: Mismatch } | undefined;
  readonly key: string;
  /** The event's time. */
  readonly at: Date;
  /** The watermark when the event came. */
  readonly watermarkAt: Date;
}

/** An event that counts in no window, or a window that has no result. */
export type WindowsFailure =
  | (SourceEvent & { readonly type: "event"; readonly why: string })
  | (Omit<WindowResult, "value"> & { readonly type: "window"; readonly why: string });

export const OUTPUTS = ["results", "late", "failed"] as const;
export type Output = (typeof OUTPUTS)[number];

/** The limit of one result, and also the size at which a commit takes no more outputs. */
const BYTES_MAX = 131_072;

/** Collects the outputs of one commit, as lines for their topics. */
export class Outputs {
  readonly lines: Readonly<Record<Output, string[]>> = { results: [], late: [], failed: [] };
  /** Describes the last failure. */
  lastFailure: string | undefined;
  #bytes = 0;

  get isFull(): boolean {
    return this.#bytes >= BYTES_MAX;
  }

  /** `names` has the name of each item in the window's value. */
  window({ key, startMs, endMs, value }: ClosedWindow, names: readonly string[]): void {
    const window = { key, startAt: dateOf(startMs), endAt: dateOf(endMs) };
    if (!(value instanceof Broken)) {
      const named = Object.fromEntries(names.map((name, at) => [name, (value as unknown[])[at]]));
      if (this.#add("results", { ...window, value: named })) return;
    }
    const why = value instanceof Broken ? value.why : "its result has more than 128 KiB";
    this.lastFailure = `the window of "${key}" from ${window.startAt.toISOString()} has no result: ${why}`;
    this.#add("failed", { type: "window", ...window, why });
  }

  late(event: LateEvent): void {
    if (!this.#add("late", event)) this.#add("late", { ...event, payload: undefined });
  }

  failedEvent(event: SourceEvent, why: string): void {
    this.lastFailure = `event ${event.position} of partition ${event.partition} was left out: ${why}`;
    const failure = { type: "event", why, ...event } as const;
    if (!this.#add("failed", failure)) this.#add("failed", { ...failure, payload: undefined });
  }

  /** Returns false if the payload is too large. */
  #add(output: Output, payload: WindowResult | LateEvent | WindowsFailure): boolean {
    const line = encodeEvent(undefined, payload);
    const bytes = utf8(line).length;
    if (bytes > BYTES_MAX) return false;
    this.lines[output].push(line);
    this.#bytes += bytes;
    return true;
  }
}
