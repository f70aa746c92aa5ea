/** The features and steps of the rate limit's swarm. Its promises are in `swarm-promises.ts`. */
import type { LimitHandle, LimitOptions, NotAdmitted } from "../../../../src/sdk/index.ts";
import { take } from "../../../support/shorthands.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { World } from "../../swarm/world.ts";
import { type Call, checkCalls, type Options } from "./swarm-promises.ts";

const FEATURES = [
  ...["windows", "burst", "within", "share", "blockMs", "cost", "keys", "groups", "processes"],
  ...["wait", "reserve", "waitMs", "backlog", "cancel", "cancel-all", "early-abort", "restart"],
  ...["get", "reset", "list", "pause"],
] as const;
type Feature = (typeof FEATURES)[number];

interface Target {
  readonly process?: number | undefined;
  readonly user?: string | undefined;
  readonly group?: string | undefined;
}

interface Ask extends Target {
  readonly cost?: number | undefined;
  readonly waitMs?: number | undefined;
  readonly times?: number | undefined;
  /** Each of the calls has a user of its own. */
  readonly isCrowd?: boolean | undefined;
  /** Aborts the call before its reply arrives. */
  readonly abortsEarly?: boolean | undefined;
}

type Step =
  | { readonly do: "allow" | "wait" | "reserve"; readonly options: Ask }
  | { readonly do: "get" | "reset" | "restart" | "list"; readonly options: Target }
  /** `back` counts from the latest call that can be cancelled. */
  | { readonly do: "cancel"; readonly back: number; readonly count: number }
  /** Begins `waits` calls first, so that the process has turns to miss. */
  | { readonly do: "pause"; readonly process: number; readonly waits: number; readonly ms: number }
  | { readonly do: "advance"; readonly ms: number };

interface Program {
  readonly options: Options;
  readonly steps: readonly Step[];
}

function generate(draw: Draw<Feature>): Program {
  const algorithm = draw.has("windows")
    ? draw.pick(["sliding-log", "sliding-counter", "fixed-window"] as const)
    : undefined;
  const share = algorithm === undefined && draw.has("share") ? true : undefined;
  const policy = (): Pick<LimitOptions, "rate" | "burst"> => ({
    rate: `${draw.pick(share ? [7, 40, 100] : [1, 2, 3, 7, 10, 40])}/${draw.pick([1, 1, 3, 10])}s`,
    burst: algorithm ? undefined : draw.sometimes("burst", () => draw.pick([1, 2, 5, 50])),
  });
  const within = !share && draw.has("within") ? policy() : undefined;
  const blockMs = share ? undefined : draw.sometimes("blockMs", () => draw.durationMs(1));
  const target = (): Target => ({
    process: draw.sometimes("processes", () => 1),
    user: draw.sometimes("keys", () => draw.pick(["bob", "cy"])),
    group: draw.sometimes("groups", () => "other"),
  });
  const ask = (method: "allow" | "wait" | "reserve") => (): Step => ({
    do: method,
    options: {
      ...target(),
      cost: draw.sometimes("cost", () => draw.pick([2, 3, 50])),
      times: draw.sometimes("backlog", () => draw.pick([2, 3, 5, 12, 45])),
      ...(within !== undefined && draw.chance(1, 4) && { isCrowd: true, times: 12, cost: 50 }),
      ...(method !== "allow" && {
        waitMs: draw.sometimes("waitMs", () => draw.durationMs()),
        abortsEarly: draw.sometimes("early-abort", () => draw.chance(1, 3)),
      }),
    },
  });
  const steps = draw.steps<Step>([
    [undefined, 6, ask("allow")],
    [undefined, 4, () => ({ do: "advance", ms: draw.durationMs() % 4_000 })],
    [
      "pause",
      1,
      () => ({
        do: "pause",
        process: draw.below(2),
        waits: draw.pick([0, 20]),
        ms: 1 + draw.below(4_000),
      }),
    ],
    ["wait", 5, ask("wait")],
    ["reserve", 4, ask("reserve")],
    ["cancel", 4, () => ({ do: "cancel", back: draw.below(6), count: 1 + draw.below(3) })],
    ["cancel-all", 1, () => ({ do: "cancel", back: draw.below(2), count: 1_000 })],
    ["restart", 1, () => ({ do: "restart", options: target() })],
    ["get", 2, () => ({ do: "get", options: target() })],
    ["list", 2, () => ({ do: "list", options: target() })],
    ["reset", 1, () => ({ do: "reset", options: target() })],
  ]);
  return { options: { ...policy(), algorithm, within, share, blockMs }, steps };
}

interface Open {
  readonly call: Call;
  readonly process: number;
  cancel(): Promise<unknown>;
}

/** Calls that wait longer than this after the last step are aborted. */
const DRAIN_MS = 5_000;

/** A key that has nothing left is listed as limited, or its group is. In real time it may refill meanwhile. */
async function checkList(
  world: World,
  limit: LimitHandle,
  { user = "ann", group = "acme" }: Target,
): Promise<void> {
  const listed = await world.wait("list", take(limit.list({ state: "limited" })));
  const { remaining } = await world.wait("get", limit.get([group, user]));
  const isListed = listed.some(({ key }) => key[0] === group && (key[1] ?? user) === user);
  world.check(
    "list-is-true",
    isListed === (remaining === 0) || !world.isExact,
    () => `${user} has ${remaining}`,
  );
}

async function run(world: World, program: Program): Promise<void> {
  const options: Options = { rate: "2/s", ...program.options };
  const processes = [await world.start(), await world.start()];
  const limitOf = (process: number): LimitHandle =>
    (processes[process] ?? world).q.limit("l", { ...options, onOutage: "closed" } as LimitOptions);
  const costMax = Math.min(
    ...[options, options.within ?? options].map(({ rate, burst }) => burst ?? parseInt(rate ?? "")),
  );
  const calls: Call[] = [];
  const open = new Set<Open>();
  const closed = new Set<unknown>();
  let step = 0;
  // A read follows the earlier calls of its process, so they have been decided when it returns.
  const settle = async (): Promise<void> => {
    for (const process of [0, 1, 0, 1]) await world.wait("get", limitOf(process).get("none"));
  };
  const begin = (method: Call["method"], given: Ask): Call => {
    const { user = "ann", group = "acme", cost = 1 } = given;
    const waitMs = given.waitMs ?? (method === "wait" ? Infinity : 0);
    const call = { method, user, group, cost: Math.min(cost, costMax), waitMs, step };
    calls.push({ ...call, askedAt: world.now() });
    return calls.at(-1) as Call;
  };
  const ask = async (method: "allow" | "wait" | "reserve", given: Ask): Promise<void> => {
    const { process = 0, waitMs } = given;
    const call = begin(method, given);
    const stop = new AbortController();
    const sent = { cost: call.cost, signal: stop.signal, timeoutMs: 30_000 };
    const key = [call.group, call.user];
    const [limit, owner] = [limitOf(process), processes[process]];
    const reply =
      method === "allow" ? limit.allow(key, sent) : limit[method](key, { ...sent, waitMs });
    const ended = Promise.allSettled([reply]);
    const waiting = { call, process, cancel: () => (stop.abort(), ended) };
    if (method === "wait") open.add(waiting);
    if (given.abortsEarly === true) queueMicrotask(() => stop.abort());
    try {
      const result = await reply;
      world.note(`${method} ${key.join("/")}`, { ...result, headers: undefined });
      const { delayMs = 0, cancel } = result as { delayMs?: number; cancel?: Open["cancel"] };
      if (!result.ok) call.retryAfterMs = (result as NotAdmitted).retryAfterMs;
      else call.runsAt = world.now() + (method === "reserve" ? delayMs : 0);
      if (method === "reserve" && cancel !== undefined) open.add({ call, process, cancel });
    } catch (error) {
      // "A wait that is aborted, or whose connection closes, gives its turn back."
      const { code } = error as { code?: string };
      const hasCause = stop.signal.aborted
        ? code === "ABORTED"
        : code === "CLOSED" && closed.has(owner);
      if (!hasCause) call.error = String(error);
      call.cancelled = { step, at: world.now() };
    } finally {
      open.delete(waiting);
    }
  };
  const cancel = (some: readonly Open[]): Promise<unknown> => {
    const each = some.map((one) => {
      open.delete(one);
      if (one.call.method === "reserve") one.call.cancelled = { step, at: world.now() };
      return one.cancel();
    });
    return world.wait("cancel", Promise.all(each));
  };
  const waitsOf = (process?: number): Open[] =>
    [...open].filter(
      (one) => one.call.method === "wait" && (process ?? one.process) === one.process,
    );

  for (const each of program.steps) {
    step++;
    if (each.do === "advance") await world.advance(each.ms);
    else if (each.do === "pause") {
      for (let i = 0; i < each.waits; i++) void ask("wait", { process: each.process, cost: 3 });
      await settle();
      if (processes[each.process]?.pause(each.ms) === true)
        for (const { call } of waitsOf(each.process)) call.wasPaused = true;
      await world.advance(each.ms);
    } else if (each.do === "list") await checkList(world, limitOf(0), each.options);
    else if (each.do === "cancel")
      await cancel(
        [...open]
          .toReversed()
          .slice(each.back, each.back + each.count)
          .toReversed(),
      );
    else if (each.do === "restart") {
      const { process = 0 } = each.options;
      closed.add(processes[process]);
      await world.wait("close", processes[process]?.close() ?? Promise.resolve());
      for (const one of open) if (one.process === process) open.delete(one);
      processes[process] = await world.wait("start", world.start());
    } else if (each.do === "get" || each.do === "reset") {
      const call = begin(each.do, each.options);
      const [limit, key] = [limitOf(each.options.process ?? 0), [call.group, call.user]];
      if (each.do === "reset") await world.wait("reset", limit.reset(key));
      else call.remaining = (await world.wait("get", limit.get(key))).remaining;
      // In virtual time, a round trip takes no time. A reset does in reality.
      if (each.do === "reset") await world.advance(1);
    } else {
      const { times = 1, isCrowd = false, ...given } = each.options as Ask;
      for (let i = 0; i < times; i++)
        void ask(each.do, isCrowd ? { ...given, user: `u${i}` } : given);
    }
    await settle();
  }
  step++;
  await world.until(() => waitsOf().length === 0, DRAIN_MS - world.slackMs);
  await cancel(waitsOf());
  checkCalls(world, options, calls);
}

swarmTest("[LIM-1] [LIM-3] [LIM-6] [LIM-7] a limit admits what fits, and nothing else", {
  features: FEATURES,
  generate,
  run,
});
