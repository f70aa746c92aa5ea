/** The features of an outbox, and the programs that use them. */
import type { Draw } from "../../swarm/draw.ts";

export const FEATURES = [
  ...["key", "attempts", "own-policy", "tx", "backlog", "concurrency", "drain"],
  ...["slow", "throws", "status", "snooze", "hangs", "ignores-signal"],
  ...["stop", "close", "kill", "crash-loop", "stall"],
  ...["pause", "cancel", "retry", "retry-all", "claim", "delete", "extend", "key-function"],
] as const;
export type Feature = (typeof FEATURES)[number];

/** What the receiver does. It takes `ms`, and then refuses the first `fails` attempts. */
export interface Receiver {
  readonly ms?: number | "for ever" | undefined;
  readonly fails?: number | undefined;
  /** Its first run snoozes, and holds back the other messages of this scope. */
  readonly pauses?: "key" | "queue" | undefined;
  readonly withStatus?: boolean | undefined;
  readonly ignoresSignal?: boolean | undefined;
}

export interface Sending extends Receiver {
  readonly key?: string | undefined;
  readonly attempts?: number | undefined;
  readonly tx?: "commit" | "rollback" | undefined;
}

export interface RelayOptions {
  readonly concurrency?: number | undefined;
  readonly drainMs?: number | undefined;
}

/** `which` chooses among the relays or the messages that exist. */
export type Step =
  | { readonly do: "publish"; readonly count: number; readonly options: Sending }
  | { readonly do: "relay"; readonly options: RelayOptions }
  | { readonly do: "stop" | "close" | "kill" | "cancel" | "retry"; readonly which: number }
  /** Each kills or stalls all relays, `times` times in a row. */
  | { readonly do: "crash" | "stall"; readonly times: number }
  | { readonly do: "advance"; readonly ms: number }
  | { readonly do: "pause" | "resume" | "retry-all" | "delete" }
  | {
      readonly do: "claim";
      readonly limit: number;
      readonly reports?: boolean | undefined;
      readonly ms: number;
      readonly end: "complete" | "fail" | "release" | "abandon";
    };

export interface OutboxProgram {
  readonly timeoutMs: number;
  readonly claimMs: number;
  readonly retryMs: number;
  readonly options: {
    readonly attempts?: number | undefined;
    /** The definition gives a key of its own to each message that has none. */
    readonly hasKey?: boolean | undefined;
  };
  readonly steps: readonly Step[];
}

export function generate(draw: Draw<Feature>): OutboxProgram {
  // All durations are multiples of one, so that a program has a bounded number of renewals.
  const timeoutMs = draw.durationMs(100);
  const duration = (): number => Math.round(timeoutMs * draw.pick([0, 0.05, 0.3, 0.9, 1.1, 4]));
  const which = (): number => draw.below(100);
  const attempts = (): number => 1 + draw.below(3);
  const publish = (count: number): Step => ({
    do: "publish",
    count,
    options: {
      key: draw.sometimes("key", () => draw.pick(["a", "b"])),
      attempts: draw.sometimes("own-policy", attempts),
      tx: draw.sometimes("tx", () => draw.pick(["commit", "commit", "rollback"] as const)),
      ms: draw.sometimes("slow", duration) ?? draw.sometimes("hangs", () => "for ever" as const),
      fails: draw.sometimes("throws", () => draw.pick([1, 2, 4])),
      pauses: draw.sometimes("snooze", () => draw.pick(["key", "queue"] as const)),
      withStatus: draw.sometimes("status", () => true),
      ignoresSignal: draw.sometimes("ignores-signal", () => true),
    },
  });
  const relay = (): Step => ({
    do: "relay",
    options: {
      concurrency: draw.sometimes("concurrency", () => draw.pick([1, 2, 3])),
      drainMs: draw.sometimes("drain", duration),
    },
  });
  const claim = (): Step => ({
    do: "claim",
    limit: draw.pick([1, 8]),
    reports: draw.sometimes("extend", () => true),
    ms: duration(),
    end: draw.pick(["complete", "fail", "release", "abandon"] as const),
  });
  return {
    timeoutMs,
    claimMs: Math.max(100, Math.round(timeoutMs * draw.pick([0.3, 1, 3]))),
    retryMs: duration(),
    options: {
      attempts: draw.sometimes("attempts", attempts),
      hasKey: draw.sometimes("key-function", () => true),
    },
    steps: draw.steps<Step>([
      [undefined, 6, () => publish(1)],
      ["backlog", 1, () => publish(draw.pick([5, 20]))],
      [undefined, 2, relay],
      [undefined, 4, () => ({ do: "advance", ms: duration() })],
      ["stop", 1, () => ({ do: "stop", which: which() })],
      ["close", 1, () => ({ do: "close", which: which() })],
      ["kill", 1, () => ({ do: "kill", which: which() })],
      ["crash-loop", 1, () => ({ do: "crash", times: attempts() })],
      ["stall", 1, () => ({ do: "stall", times: attempts() })],
      ["pause", 1, () => ({ do: "pause" })],
      ["pause", 1, () => ({ do: "resume" })],
      ["cancel", 1, () => ({ do: "cancel", which: which() })],
      ["retry", 1, () => ({ do: "retry", which: which() })],
      ["retry-all", 1, () => ({ do: "retry-all" })],
      ["delete", 1, () => ({ do: "delete" })],
      ["claim", 2, claim],
    ]),
  };
}
