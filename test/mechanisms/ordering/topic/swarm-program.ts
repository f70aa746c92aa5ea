/** The features of the topic's swarm, and the programs that use them. */
import type { Draw } from "../../swarm/draw.ts";
import { traceparentOf } from "./topics.ts";

export const FEATURES = [
  ...[
    "partitions",
    "two groups",
    "more attempts",
    "default attempts",
    "timeoutMs",
    "dead-letter",
    "schema",
  ],
  ...[
    "backlog",
    "tx",
    "publish after tx",
    "batches",
    "results",
    "empties",
    "concurrency",
    "drainMs",
  ],
  ...["throw", "final", "delayMs", "snooze", "slow", "too slow"],
  ...["transact", "unawaited", "includeEarlier", "throw after"],
  ...["redrive", "discard", "retry", "skip", "reset", "deleteGroup"],
  ...["stop", "kill", "pause"],
  ...["releases", "setPolicy", "by name", "shared topic", "slowMs", "traces"],
];

export const DAY_MS = 86_400_000;
/** The retention of each release. The first creates the topic. No program lasts a day. */
export const RELEASES = [
  { ageMs: 2 * DAY_MS },
  { ageMs: 3 * DAY_MS },
  { ageMs: 4 * DAY_MS },
  { ageMs: 1 },
  { sizeBytes: 1 },
  { latestPerKey: true },
] as const;

/** What a handler does with an event. */
export interface Behaviour {
  /** The handler expects this trace context, which the publisher has. */
  readonly traceparent?: string | undefined;
  /** The number of runs that fail, in each group. */
  readonly failures?: number | undefined;
  readonly isFinal?: true | undefined;
  readonly delayMs?: number | undefined;
  /** With `delayMs`, its failing runs snooze instead. */
  readonly snoozes?: true | undefined;
  readonly sleepMs?: number | undefined;
  readonly ignoresSignal?: true | undefined;
  readonly transact?: "awaited" | "unawaited" | undefined;
  readonly includeEarlier?: true | undefined;
  readonly throwsAfter?: true | undefined;
  /** The schema of an old worker refuses it. */
  readonly isNew?: true | undefined;
}

export interface Payload extends Behaviour {
  readonly id: number;
  readonly key: string;
}

export interface WorkerOptions {
  /** With a size, the worker calls `workBatches`. */
  readonly size?: number | undefined;
  readonly waitMs?: number | undefined;
  readonly returnsResults?: true | undefined;
  readonly emptiesArray?: true | undefined;
  readonly concurrency?: number | undefined;
  readonly drainMs?: number | undefined;
  readonly release?: number | undefined;
  readonly isOld?: true | undefined;
}

export interface Publish {
  readonly do: "publish";
  readonly key: string;
  readonly count: number;
  /** With `inTx`, so many of the events are published in a transaction, and the others after it. */
  readonly options: Behaviour & {
    readonly inTx?: number | undefined;
    readonly release?: number | undefined;
    readonly byName?: true | undefined;
  };
}

export interface Operate {
  readonly do: "redrive" | "discard" | "retry" | "skip" | "reset" | "deleteGroup";
  readonly group: string;
  /** Chooses a letter, a failing event or a position. */
  readonly pick: number;
  readonly options: { readonly isOne?: true | undefined };
}

/** A call of the second topic. "by name" and "by definition" publish. */
export interface PolicyStep {
  readonly do: "shared";
  readonly call: "create" | "needsKey" | "by name" | "by definition";
  readonly partitions?: number | undefined;
  readonly hasKey: boolean;
}

export type Step =
  | PolicyStep
  | Publish
  | Operate
  | { readonly do: "setPolicy" }
  | { readonly do: "work"; readonly group: string; readonly options: WorkerOptions }
  | { readonly do: "stop" | "kill" | "pause"; readonly pick: number; readonly ms: number }
  | { readonly do: "advance"; readonly ms: number };

export interface TopicProgram {
  readonly options: {
    readonly partitions?: number | undefined;
    readonly attempts?: number | undefined;
    readonly pauseMs?: number | undefined;
    readonly timeoutMs?: number | undefined;
    readonly slowMs?: number | undefined;
    readonly schemaWaitMs?: number | undefined;
    readonly onFailure?: "dead-letter" | undefined;
  };
  readonly steps: readonly Step[];
}

/** Twice the lifetime of a session. */
export const LONGEST_MS = 20_000;

export function generate(draw: Draw<string>): TopicProgram {
  const ms = (minMs = 0): number => Math.max(minMs, draw.durationMs(minMs) % LONGEST_MS);
  const flag = (feature: string): true | undefined => draw.sometimes(feature, () => true);
  const when = <T>(feature: string, value: T): T | undefined =>
    draw.has(feature) ? value : undefined;
  // Several behaviours must meet in one event, so each is frequent.
  const often = <T>(feature: string, value: T): T | undefined =>
    draw.chance(3, 4) ? when(feature, value) : undefined;
  const timeoutMs = when("timeoutMs", ms(1)) ?? when("too slow", ms(1));
  const group = (): string => draw.sometimes("two groups", () => "b") ?? "a";
  const release = (): number | undefined => often("releases", draw.below(RELEASES.length));
  const publish = (): Step => {
    const isBacklog = draw.has("backlog") && draw.chance(1, 10);
    const count = isBacklog ? 40 : 1 + draw.below(3);
    const inTx = draw.sometimes("tx", () => (flag("publish after tx") ? 1 : count));
    const behaviour: Behaviour = {
      failures: often("throw", draw.pick([0, 1, 1, 1, 2, 1_000])),
      isFinal: flag("final"),
      delayMs: draw.sometimes("delayMs", ms),
      snoozes: flag("snooze"),
      sleepMs:
        draw.sometimes("too slow", () => (timeoutMs ?? 0) + draw.pick([0, 10, 100])) ??
        often("slow", ms()),
      ignoresSignal: often("slow", true as const) ?? often("too slow", true as const),
      transact: often("transact", flag("unawaited") ? "unawaited" : "awaited"),
      includeEarlier: flag("includeEarlier"),
      throwsAfter: flag("throw after"),
      isNew: flag("schema"),
    };
    const options = {
      inTx,
      release: release(),
      byName: flag("by name"),
      traceparent: flag("traces") && traceparentOf(draw.pick([1, 2, 3])),
      ...(!isBacklog && behaviour),
    };
    return { do: "publish", key: draw.pick(["ann", "bob", "eve"]), count, options };
  };
  const work = (): Step => {
    const options = {
      size: draw.sometimes("batches", () => draw.pick([1, 2, 5, 100])),
      waitMs: draw.sometimes("batches", ms),
      returnsResults: flag("results"),
      emptiesArray: flag("empties"),
      concurrency: draw.sometimes("concurrency", () => 2 + draw.below(2)),
      drainMs: draw.sometimes("drainMs", ms),
      release: release(),
      isOld: flag("schema"),
    };
    return { do: "work", group: group(), options };
  };
  const operate = (verb: Operate["do"], weight: number) => {
    const options = (): Operate["options"] => (draw.chance(1, 2) ? { isOne: true } : {});
    const step = (): Step => ({
      do: verb,
      group: group(),
      pick: draw.below(60),
      options: options(),
    });
    return [verb, weight, step] as const;
  };
  const fault = (verb: "stop" | "kill" | "pause") =>
    [
      verb,
      1,
      (): Step => ({ do: verb, pick: draw.below(60), ms: draw.pick([ms(), 15_000]) }),
    ] as const;
  const shared = (): Step => ({
    do: "shared",
    call: draw.pick(["create", "needsKey", "by name", "by name", "by definition"] as const),
    partitions: draw.pick([undefined, undefined, 1, 3]),
    hasKey: draw.chance(1, 2),
  });
  const steps = draw.steps<Step>([
    [undefined, 5, publish],
    [undefined, 2, work],
    [undefined, 5, () => ({ do: "advance", ms: ms() })],
    ["setPolicy", 1, () => ({ do: "setPolicy" })],
    ["shared topic", 4, shared],
    operate("redrive", 3),
    ...(["discard", "retry", "skip", "reset", "deleteGroup"] as const).map((v) => operate(v, 1)),
    ...(["stop", "kill", "pause"] as const).map(fault),
  ]);
  const options = {
    partitions: when("partitions", 2 + draw.below(2)),
    attempts:
      draw.has("default attempts") && draw.chance(1, 2)
        ? undefined
        : (draw.sometimes("more attempts", () => draw.pick([2, 5])) ?? 1),
    pauseMs: ms(1) % 2_000,
    timeoutMs,
    schemaWaitMs: draw.sometimes("schema", ms),
    slowMs: draw.sometimes("slowMs", () => ms(1)),
    onFailure: often("dead-letter", "dead-letter" as const),
  };
  return { options, steps: [work(), ...steps] };
}
