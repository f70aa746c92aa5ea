/** How the fault table drives a primitive that runs a handler. Each run has one piece of work. */
import assert from "node:assert/strict";
import type { OutboxHandle, QueueHandle, Quorate, WorkOptions } from "../../../src/sdk/index.ts";

export type Handler = (work: { readonly attempt: number; readonly signal: AbortSignal }) => unknown;

export interface Settings {
  readonly name: string;
  readonly claimMs: number;
  readonly timeoutMs?: number | undefined;
}

export interface Subject {
  /** Creates the piece of work. */
  submit(q: Quorate, settings: Settings): Promise<unknown>;
  /** Runs the work until `signal` aborts or the connection closes. Failed work is retried. */
  work(q: Quorate, settings: Settings, handler: Handler, options: Stop): Promise<void>;
  /** Reports whether the worker has reached the backend. */
  isReady(q: Quorate, settings: Settings): Promise<boolean>;
  /** Reports whether no further attempt will follow. */
  hasEnded(q: Quorate, settings: Settings): Promise<boolean>;
  /** Returns the result's `started`. Absent if the primitive has no cancellation. */
  cancel?(q: Quorate, settings: Settings): Promise<boolean>;
  /** False if the primitive has no time limit for its handler. */
  readonly hasTimeout: boolean;
}

export type Stop = Pick<WorkOptions, "signal" | "drainMs">;

export const retry = { attempts: 3, minMs: 1, maxMs: 1 };
export const onError = (): void => {};

export function queueLike(
  open: (q: Quorate, settings: Settings) => QueueHandle<unknown> | OutboxHandle<unknown>,
): Pick<Subject, "isReady" | "hasEnded" | "cancel" | "hasTimeout"> {
  return {
    isReady: async (q, settings) => (await open(q, settings).explain()).workers > 0,
    hasEnded: async (q, settings) =>
      ["done", "failed", undefined].includes((await open(q, settings).get("it"))?.state),
    cancel: async (q, settings) => {
      const result = await open(q, settings).cancel("it");
      assert.ok(result.ok);
      return result.started;
    },
    hasTimeout: true,
  };
}
