/** The features of the queue's swarm, and the programs that it draws from them. */
import type { ChildPolicy, JobState, QueueOptions } from "../../../../../src/sdk/index.ts";
import type { Draw } from "../../../swarm/draw.ts";

export const FEATURES = [
  ...(["keepResultMs", "keepFailedMs", "timeoutMs", "claimMs", "concurrency", "rate"] as const),
  ...(["id", "replace", "delayMs", "priority", "key", "perKey", "keyRate", "tenant"] as const),
  ...(["tx", "sql", "large", "flow", "largeFlow", "onSuccess", "progress", "observe"] as const),
  ...(["slow", "throw", "reject", "ignoreSignal", "batches", "batchWait", "claim"] as const),
  ...(["cancel", "retry", "edit", "cancelAll", "retryAll", "pause", "backlog", "delete"] as const),
  ...(["stop", "close", "kill", "pauseProcess", "hang", "crash"] as const),
  ...(["echo", "burst", "override", "setPolicy", "addMany", "deleteQueue"] as const),
  ...(["tenantSlots", "tenantRate", "tenantWaiting", "maxWaiting", "omit"] as const),
];
export type Feature = (typeof FEATURES)[number];

type Some<T> = { readonly [K in keyof T]?: T[K] | undefined };

/** The options of `add`, and what the job's handler does. */
export type JobSpec = Some<{
  id: string;
  replace: boolean;
  delayMs: number;
  priority: number;
  key: string;
  tenant: string;
  tx: boolean;
  /** On PostgreSQL, the SQL function adds the job if it can. */
  sql: boolean;
  rollsBack: boolean;
  /** The job is added with `addMany`, unless it has children. */
  isInList: boolean;
  padBytes: number;
  workMs: number;
  /** The number of runs that throw. */
  throws: number;
  /** The number of runs that kill their process. Another worker then takes its place. */
  crashes: number;
  rejects: boolean;
  ignoresSignal: boolean;
  /** The handler ignores its signal, and returns only when the program is over. */
  hangs: boolean;
  addsNext: boolean;
  reportsProgress: boolean;
  isObserved: boolean;
  /** The number of children. They inherit the behaviour, the key and the tenant. */
  children: number;
  isNested: boolean;
  /** The first leaf is rejected, and the others are delayed by this long. */
  leafDelayMs: number;
  onFailure: ChildPolicy;
}>;

export const TENANTS = ["gold", "free"];
/** The options `perTenant` and `maxWaiting`. */
export type Caps = Some<Record<"slots" | "perSecond" | "tenantWaiting" | "maxWaiting", number>>;
export type WorkSpec = Some<{ concurrency: number; drainMs: number; size: number; waitMs: number }>;
export type BacklogSpec = Some<{ weight: number; keys: number }>;
export type BurstSpec = { readonly schemaMs: readonly number[] } & Some<{ tx: boolean }>;

/** `which` counts back from the latest job, worker or claim. */
export type Step =
  | { do: "add"; options: JobSpec }
  /** Replaces a job without a view before it. */
  | { do: "echo"; options: JobSpec }
  | ({ do: "burst" } & BurstSpec)
  | { do: "addMany"; jobs: readonly JobSpec[] }
  /** An override without limits is cleared. */
  | { do: "override" | "setPolicy"; options: Pick<Options, "concurrency" | "perSecond" | "caps"> }
  | { do: "wait"; ms: number }
  | { do: "work"; options: WorkSpec }
  | { do: "stop" | "close" | "kill" | "pauseProcess"; which: number; ms: number }
  | { do: "claim"; options: Some<{ limit: number; claimMs: number }> }
  | { do: "complete" | "fail" | "release" | "extend"; which: number }
  | { do: "cancel" | "retry" | "edit"; which: number; options: Some<{ byId: boolean }> }
  | { do: "cancelAll"; state: JobState; tenant?: string | undefined }
  | { do: "delete"; which: number }
  | { do: "deleteQueue" }
  | { do: "omit"; part: "key" | "tenant" }
  | { do: "retryAll" | "pause" | "resume"; tenant?: string | undefined }
  | { do: "backlog"; options: BacklogSpec };

export type Options = Omit<QueueOptions<unknown>, "key" | "tenant" | "weight" | "rate" | "perKey"> &
  Some<{ perSecond: number; slots: number; keyPerSecond: number; caps: Caps }>;

export interface QueueProgram {
  readonly options: Options;
  readonly steps: readonly Step[];
}

const STATES = ["ready", "delayed", "parked", "blocked", "running", "failed", "done"] as const;

export function generate(given: Draw<Feature>): QueueProgram {
  // Renewals and polls make long durations costly, so few programs have them.
  const longestMs = given.chance(1, 10) ? Infinity : 15_000;
  const durationMs = (minMs?: number): number => {
    const ms = given.durationMs(minMs);
    return ms > longestMs ? durationMs(minMs) : ms;
  };
  const draw = { ...given, durationMs };
  const when = <T>(feature: Feature, value: T): T | undefined =>
    draw.has(feature) ? value : undefined;
  const minMs = Math.min(draw.durationMs(), 5_000);
  const caps = (): Caps => ({
    slots: draw.sometimes("tenantSlots", () => draw.pick([1, 1, 2])),
    perSecond: draw.sometimes("tenantRate", () => draw.pick([1, 3])),
    tenantWaiting: draw.sometimes("tenantWaiting", () => draw.pick([1, 3, 6])),
    maxWaiting: draw.sometimes("maxWaiting", () => draw.pick([2, 8])),
  });
  const tenant = (): string | undefined => draw.sometimes("tenant", () => draw.pick(TENANTS));
  const options = {
    caps: caps(),
    retry: { attempts: draw.pick([1, 2, 3]), minMs, maxMs: 2 * minMs },
    keepResultMs: when("keepResultMs", draw.pick([3_600_000, 3_600_000, draw.durationMs(1)])),
    keepFailedMs: draw.sometimes("keepFailedMs", () => draw.durationMs()),
    timeoutMs: when("timeoutMs", draw.durationMs(50)),
    claimMs: when("claimMs", draw.durationMs(1_000)),
    concurrency: when("concurrency", draw.pick([1, 2, 3])),
    perSecond: draw.sometimes("rate", () => draw.pick([1, 3, 20])),
    slots: when("perKey", draw.pick([2, 3])),
    keyPerSecond: draw.sometimes("keyRate", () => draw.pick([1, 3])),
  };
  const which = (): number => draw.pick([0, 0, 1, draw.below(8)]);
  const fault = (kind: "stop" | "close" | "kill" | "pauseProcess") =>
    [kind, 1, (): Step => ({ do: kind, which: which(), ms: draw.durationMs() })] as const;
  const byName = (kind: "cancel" | "retry" | "edit") => (): Step => ({
    do: kind,
    which: which(),
    options: { byId: draw.sometimes("id", () => true) },
  });
  const claim = (): Step => ({
    do: "claim",
    options: { limit: draw.pick([1, 3]), claimMs: draw.durationMs(100) },
  });
  const settle = (): Step => ({
    do: draw.pick(["complete", "fail", "release", "extend"] as const),
    which: which(),
  });
  const limit = (kind: "override" | "setPolicy") => (): Step => ({
    do: kind,
    options: {
      concurrency: draw.pick([undefined, 1, 3]),
      perSecond: draw.pick([undefined, undefined, 3]),
      caps:
        kind === "setPolicy"
          ? caps()
          : { ...caps(), tenantWaiting: undefined, maxWaiting: undefined },
    },
  });
  const steps = draw
    .steps<Step>([
      [undefined, 10, () => ({ do: "add", options: drawJob(draw) })],
      [undefined, 5, () => ({ do: "wait", ms: Math.min(draw.durationMs(), draw.durationMs()) })],
      [undefined, 2, () => ({ do: "work", options: drawWorker(draw) })],
      ...(["stop", "close", "kill", "pauseProcess"] as const).map(fault),
      ["override", 1, limit("override")],
      ["setPolicy", 1, limit("setPolicy")],
      ["omit", 1, () => ({ do: "omit", part: draw.pick(["key", "tenant"] as const) })],
      ["claim", 3, claim],
      ["claim", 4, settle],
      ["cancel", 4, byName("cancel")],
      ["retry", 2, byName("retry")],
      ["edit", 2, byName("edit")],
      ["cancelAll", 2, () => ({ do: "cancelAll", state: draw.pick(STATES), tenant: tenant() })],
      ["deleteQueue", 1, () => ({ do: "deleteQueue" })],
      ["delete", 3, () => ({ do: "delete", which: draw.below(6) })],
      ["retryAll", 1, () => ({ do: "retryAll", tenant: tenant() })],
      ["pause", 2, () => ({ do: draw.pick(["pause", "resume"] as const), tenant: tenant() })],
    ])
    .flatMap((step) => (step.do === "add" ? withSequel(draw, step.options) : step));
  const schemaMs = Array.from({ length: 5 }, () => draw.below(50));
  if (draw.has("burst"))
    steps.push({ do: "burst", schemaMs, tx: draw.sometimes("tx", () => true) });
  if (draw.has("addMany")) {
    const length = draw.chance(1, 20) ? draw.around(200) : draw.below(8);
    steps.push({ do: "addMany", jobs: Array.from({ length }, () => drawJob(draw)) });
  }
  const backlog = draw.sometimes("backlog", () => ({
    weight: draw.pick([0.25, 1, 4, 9]),
    keys: when("key", draw.pick([1, 1, 2])),
  }));
  return { options, steps: backlog ? [...steps, { do: "backlog", options: backlog }] : steps };
}

/** Returns the step that adds a job. Large jobs and flows are rare, so the next steps act on them. */
function withSequel(draw: Draw<Feature>, job: JobSpec): Step[] {
  const work: Step[] = [
    { do: "work", options: { concurrency: 8 } },
    { do: "wait", ms: 30 },
  ];
  if ((job.children ?? 0) > 4 && draw.has("cancel"))
    return [
      { do: "add", options: { ...job, workMs: 20 } },
      ...work,
      { do: "cancel", which: 0, options: {} },
    ];
  const hasEcho = job.padBytes !== undefined || (draw.has("echo") && draw.chance(1, 5));
  if (!hasEcho || job.children) return [{ do: "add", options: job }];
  const options = { ...job, id: "x", replace: true, isObserved: undefined };
  return [
    { do: "add", options },
    ...(job.padBytes === undefined ? [] : work),
    { do: "echo", options: { ...options, tx: undefined } },
  ];
}

function drawJob(draw: Draw<Feature>): JobSpec {
  const rarely = <T>(feature: Feature, oneIn: number, value: T): T | undefined =>
    draw.has(feature) && draw.chance(1, oneIn) ? value : undefined;
  const children =
    rarely("largeFlow", 60, draw.around(43)) ?? rarely("flow", 5, draw.pick([1, 2, 4]));
  const leafDelayMs = children && draw.sometimes("reject", () => draw.durationMs());
  // Such parents end before their children, and below a root that still waits.
  const endsEarly = leafDelayMs !== undefined && draw.chance(1, 2);
  const onFailure = draw.pick(["fail-parent", "start-parent", "ignore", "remove"] as const);
  const isShort = (children ?? 0) > 4;
  return {
    id: draw.sometimes("id", () => draw.pick(["x", "x", "y"])),
    replace: draw.sometimes("replace", () => true),
    delayMs: endsEarly ? leafDelayMs : rarely("delayMs", 3, draw.durationMs()),
    priority: draw.sometimes("priority", () => draw.pick([-1, 1])),
    key: draw.sometimes("key", () => draw.pick(["a", "a", "b"])),
    tenant: draw.sometimes("tenant", () => draw.pick(TENANTS)),
    tx: draw.sometimes("tx", () => true),
    sql: draw.sometimes("sql", () => true),
    isInList: draw.sometimes("addMany", () => true),
    rollsBack: rarely("tx", 4, true),
    padBytes: rarely("large", 150, draw.pick([1_100_000, 2_200_000, 3_669_000, 4_194_000])),
    workMs: draw.sometimes("slow", () => (isShort ? 20 : draw.durationMs())),
    throws: rarely("throw", 3, draw.pick([1, 2, 9])),
    crashes: isShort ? undefined : rarely("crash", 8, draw.pick([1, 2, 2, 9])),
    rejects: rarely("reject", 6, true),
    ignoresSignal: draw.sometimes("ignoreSignal", () => true),
    hangs: rarely("hang", 6, true),
    addsNext: rarely("onSuccess", 5, true),
    reportsProgress: draw.sometimes("progress", () => true),
    isObserved: rarely("observe", 4, true),
    children,
    isNested: children && draw.sometimes("flow", () => true) ? true : undefined,
    leafDelayMs,
    onFailure: children ? (endsEarly ? "start-parent" : onFailure) : undefined,
  };
}

function drawWorker(draw: Draw<Feature>): WorkSpec {
  const size = draw.sometimes("batches", () => draw.pick([1, 3, 10]));
  return {
    concurrency: draw.pick([1, 2, 8]),
    drainMs: draw.pick([0, draw.durationMs()]),
    size,
    waitMs: size && (draw.sometimes("batchWait", () => draw.durationMs()) ?? 0),
  };
}
