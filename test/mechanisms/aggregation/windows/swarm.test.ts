/** The swarm test of windows jobs. Devices with good and bad clocks publish while workers come and go. */
import { isDeepStrictEqual } from "node:util";
import { define, type Window, type WindowsExplanation } from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { eventsOf } from "../../ordering/topic/topics.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { Process, World } from "../../swarm/world.ts";
import { defineJob, type Job, payloadsOf, resultsOf } from "./job.ts";
import { batchWindows, type ModelEvent } from "./model.ts";

const FEATURES = [
  ...["hopping", "sliding", "session", "partitions", "no time", "delayMs", "never idle", "advance"],
  ...["slow clock", "fast clock", "wrong clock", "backlog", "tx", "flush", "stop", "kill", "pause"],
];

interface Publish {
  readonly do: "publish";
  readonly partition: number;
  readonly key: string;
  /** `aheadMs` is the error of the device's clock. */
  readonly options: Partial<Record<"aheadMs" | "count", number | undefined>> & { inTx?: unknown };
}

type Step =
  | Publish
  | { readonly do: "work" | "flush" }
  | { readonly do: "advance" | "stop" | "kill" | "pause"; readonly ms: number };

interface WindowsProgram {
  readonly window: Window;
  readonly options: Partial<Record<"partitions" | "delayMs" | "idleMs", number | undefined>> &
    Partial<Record<"hasNoTime" | "advances", boolean | undefined>>;
  readonly steps: readonly Step[];
}

/** Twice the lifetime of a session. */
const LONGEST_MS = 20_000;
const MAX_AHEAD_MS = 60_000;

function generate(draw: Draw<string>): WindowsProgram {
  const ms = (minMs = 0): number => Math.max(minMs, draw.durationMs(minMs) % LONGEST_MS);
  const sizeMs = ms(10);
  const windows: Window[] = [
    { type: "tumbling", sizeMs },
    { type: "hopping", sizeMs, everyMs: Math.ceil(sizeMs * 0.4) },
    { type: "sliding", sizeMs },
    { type: "session", gapMs: sizeMs },
  ];
  const publish = (): Step => {
    const aheadMs =
      draw.sometimes("slow clock", () => -ms()) ??
      draw.sometimes("fast clock", () => draw.pick([ms(), 50_000])) ??
      draw.sometimes("wrong clock", () => 60 * MAX_AHEAD_MS);
    const options = {
      aheadMs,
      count: draw.sometimes("backlog", () => 1 + draw.below(30)),
      inTx: draw.sometimes("tx", () => true),
    };
    return { do: "publish", partition: draw.below(3), key: draw.pick(["a", "b"]), options };
  };
  const steps = draw.steps<Step>([
    [undefined, 8, publish],
    [undefined, 5, () => ({ do: "advance", ms: ms() })],
    [undefined, 2, () => ({ do: "work" })],
    ["flush", 1, () => ({ do: "flush" })],
    ["stop", 1, () => ({ do: "stop", ms: 0 })],
    ["kill", 1, () => ({ do: "kill", ms: 0 })],
    ["pause", 1, () => ({ do: "pause", ms: draw.pick([ms(), 15_000]) })],
  ]);
  const options = {
    partitions: draw.has("partitions") ? 3 : undefined,
    delayMs: draw.has("delayMs") ? ms() : undefined,
    idleMs: draw.has("never idle") ? undefined : ms(),
    hasNoTime: draw.sometimes("no time", () => true),
    advances: draw.has("advance"),
  };
  const window = draw.pick(windows.filter(({ type }) => type === "tumbling" || draw.has(type)));
  return { window, options, steps };
}

class Run {
  readonly #world: World;
  readonly #program: WindowsProgram;
  readonly #job: Job;
  readonly #workers: { readonly process: Process; readonly stop: AbortController }[] = [];
  #published = 0;
  #watermarkMs = 0;
  #publishedBeforeFlush = Infinity;

  constructor(world: World, program: WindowsProgram) {
    [this.#world, this.#program] = [world, program];
    const { partitions = 1, delayMs = 0, idleMs = Infinity, hasNoTime, advances } = program.options;
    this.#job = defineJob("clicks", program.window, {
      source: define.topic<ModelEvent>("clicks", { partitions }),
      ...(hasNoTime && { time: undefined }),
      whenQuiet: advances && idleMs < Infinity ? "advance" : "wait",
      delayMs,
      idleMs,
    });
  }

  async step(step: Step): Promise<void> {
    const world = this.#world;
    world.note(step.do, step);
    if (step.do === "publish") await world.wait("publish", this.#publish(step));
    else if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "work") await this.#work();
    else if (step.do === "flush") await this.#flush(0);
    else if (step.do === "pause") this.#workers[0]?.process.pause(step.ms);
    else {
      const worker = this.#workers.shift();
      if (step.do === "stop" || worker?.process.kill() === false) worker?.stop.abort();
    }
    await this.#explain();
  }

  async drain(): Promise<void> {
    const world = this.#world;
    await this.#work();
    await this.step({ do: "publish", partition: 0, key: "a", options: {} });
    const hasRead = async (): Promise<boolean> => (await this.#explain()).events >= this.#published;
    world.check("work-ends", await world.until(hasRead, 5 * LONGEST_MS), () => "events are left");
    await world.advance(
      Math.max(0, ...this.#workers.map((w) => w.process.pausedUntil - world.now())),
    );
    await this.#checkProgress();
    world.check("work-ends", await this.#flush(5 * LONGEST_MS), () => "flush has timed out");
    await world.wait("the checks", this.#checkOutputs());
  }

  async #publish({ partition, key, options }: Publish): Promise<void> {
    const [world, { aheadMs = 0, count = 1, inTx }] = [this.#world, options];
    const topic = world.q.topic(this.#job.source);
    const events = upTo(count).map((at) => ({
      payload: { key, timeMs: Math.floor(world.now()) + aheadMs - at, amount: ++this.#published },
      partition: partition % (this.#program.options.partitions ?? 1),
    }));
    if (inTx && world.transaction)
      await world.transaction((tx) => topic.publishMany(events, { tx }));
    else await topic.publishMany(events);
  }

  async #work(): Promise<void> {
    const [process, stop] = [await this.#world.start(), new AbortController()];
    this.#workers.push({ process, stop });
    const check = (promise: string, holds: boolean, error: unknown): void =>
      this.#world.check(promise, holds || process.isKilled, () => String(error));
    // "The job continues after a failure. It calls onError or logs a warning".
    const onError = (error: unknown): void =>
      check("only-own-errors", String(error).includes("more than maxAheadMs"), error);
    const { done } = process.q.windows(this.#job.job).work({ signal: stop.signal, onError });
    // The world keeps a broken promise.
    done.catch((error: unknown) => check("workers-go-on", false, error)).catch(() => {});
  }

  async #flush(waitMs: number): Promise<boolean> {
    this.#publishedBeforeFlush = Math.min(this.#publishedBeforeFlush, this.#published);
    const flushing = this.#world.q.windows(this.#job.job).flush({ waitMs });
    return (await this.#world.wait("flush", flushing, waitMs + LONGEST_MS)).ok;
  }

  async #explain(): Promise<WindowsExplanation> {
    const explained = await this.#world.wait("explain", this.#world.q.windows("clicks").explain());
    const watermarkMs = Number(explained.watermarkAt ?? 0);
    this.#world.check("watermark-rises", watermarkMs >= this.#watermarkMs, () => "it went back");
    this.#watermarkMs = watermarkMs;
    return explained;
  }

  /** "The job continues after a failure": one good device closes windows, whatever the wrong ones send. */
  async #checkProgress(): Promise<void> {
    const [world, { options, steps }] = [this.#world, this.#program];
    const { idleMs = 0, delayMs = 0, partitions = 1 } = options;
    // A partition without events "holds all windows open until it is idle".
    const busy = upTo(options.idleMs === undefined ? partitions : 1);
    const wrong = steps.findLast(
      (s) => s.do === "publish" && (s.options.aheadMs ?? 0) > MAX_AHEAD_MS,
    );
    const beganAt = world.now();
    // After a pause, the open windows may move: "a successor loads them before it continues".
    const takeoverMs = steps.some((s) => s.do === "pause") ? 1_000 : 0;
    while (this.#watermarkMs < Math.floor(beganAt) - delayMs) {
      // This loop sees the watermark up to two rounds late, which is another `idleMs`.
      const isInTime = world.now() - beganAt < 2 * idleMs + 100 + takeoverMs + world.slackMs;
      world.check("windows-close", isInTime, () => "the watermark is stuck");
      if (!isInTime) return;
      for (const partition of busy)
        await this.step({ do: "publish", partition, key: "a", options: {} });
      if (wrong !== undefined) await this.step(wrong);
      await world.advance(Math.max(20, idleMs / 2));
    }
  }

  async #checkOutputs(): Promise<void> {
    const [world, { job, source }, { window, options }] = [this.#world, this.#job, this.#program];
    const [late, failed] = [
      await payloadsOf(world.q, job.late),
      await payloadsOf(world.q, job.failed),
    ];
    const counted: ModelEvent[] = [];
    for (const { partition, position, payload, publishedAt } of await eventsOf(
      world.q.topic(source),
    )) {
      const name = `event ${position} of partition ${partition}`;
      const isIt = (each: object): boolean =>
        "partition" in each &&
        each.partition === partition &&
        "position" in each &&
        each.position === position;
      const timeMs = options.hasNoTime ? Number(publishedAt) : payload.timeMs;
      const ageMs = Number(publishedAt) - timeMs;
      const [reports, failures] = [late.filter(isIt), failed.filter(isIt).length];
      world.check(
        "failed-once",
        failures === Number(-ageMs > MAX_AHEAD_MS),
        () => `${name}: ${failures}`,
      );
      world.check("late-once", reports.length <= 1 - failures, () => `${name} is reported twice`);
      const lateAtMs = reports[0] && Number(reports[0].watermarkAt);
      // `delayMs` is "how far clicks may be out of order". After a flush, "later events for those windows are late".
      const isOld = ageMs + (world.isExact ? 1 : 100 + world.stallMs) > (options.delayMs ?? 0);
      const mayBeLate = isOld || payload.amount > this.#publishedBeforeFlush;
      const hasCause = lateAtMs === undefined || (mayBeLate && timeMs < lateAtMs);
      world.check("late-has-cause", hasCause, () => `${name} is late, at an age of ${ageMs} ms`);
      if (failures === 0) counted.push({ ...payload, timeMs, lateAtMs });
    }
    const [results, expected] = [
      await resultsOf(world.q, this.#job),
      batchWindows(window, counted),
    ];
    const what = (): string => `${JSON.stringify(results)} is not ${JSON.stringify(expected)}`;
    world.check("each-window-once", isDeepStrictEqual(results, expected), what);
    const { events, lag, openKeys, ...totals } = await world.q.windows(job).explain();
    const shown = String([events, lag, openKeys, totals.results, totals.late, totals.failed]);
    const real = String([this.#published, 0, 0, results.length, late.length, failed.length]);
    world.check("views-agree", shown === real, () => `explain has ${shown}, not ${real}`);
  }
}

swarmTest("[WND-1] [WND-3] [WND-5] [WND-7] a windows job keeps the promises of its guide", {
  features: FEATURES,
  generate,
  run: async (world, program: WindowsProgram) => {
    const run = new Run(world, program);
    for (const step of program.steps) await run.step(step);
    await run.drain();
  },
});
