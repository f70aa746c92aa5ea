/** The swarm test of topics and their groups: the steps, and the promises about the stored state. */
import type { GroupLag } from "../../../../src/mechanisms/ordering/topic/consumer/lag.ts";
import type { TopicHandle } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { take, upTo } from "../../../support/shorthands.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import { waitErrorMs } from "../../swarm/views.ts";
import type { World } from "../../swarm/world.ts";
import { totalsOf } from "./consumers.ts";
import { definitionOf, Group } from "./swarm-group.ts";
import { SharedTopic } from "./swarm-policy.ts";
import {
  DAY_MS,
  FEATURES,
  generate,
  LONGEST_MS,
  type Operate,
  type Payload,
  type Publish,
  type Step,
  type TopicProgram,
} from "./swarm-program.ts";
import { eventsOf, inTrace } from "./topics.ts";

/** A handler, a pause of its process, a session, a drain and a retry's pause may follow each other. */
const SETTLE_MS = 10 * LONGEST_MS;

class Run {
  readonly #world: World;
  readonly #topic: TopicHandle<Payload>;
  readonly #shared: SharedTopic;
  readonly #published: Payload[] = [];
  readonly #healing = new AbortController();
  readonly #groups: readonly Group[];
  readonly #options: TopicProgram["options"];
  /** The releases that the topic may have seen, and those that it has certainly seen. */
  readonly #started = new Set([0]);
  readonly #seen = new Set([0]);
  /** The bounds of the retention in force, in days. Undefined before the first release. */
  #days: { min: number; max: number } | undefined;

  constructor(world: World, options: TopicProgram["options"]) {
    [this.#world, this.#options] = [world, options];
    this.#topic = world.q.topic(definitionOf(options));
    this.#shared = new SharedTopic(world);
    const shared = { options, published: this.#published, healed: this.#healing.signal };
    this.#groups = ["a", "b"].map((name) => new Group(name, world, shared));
  }

  async step(step: Step): Promise<void> {
    const world = this.#world;
    world.note(step.do, step);
    const group = this.#groups["group" in step && step.group === "b" ? 1 : 0] as Group;
    if (step.do === "work" || step.do === "publish") await this.#deploy(step);
    if (step.do === "setPolicy") await world.wait(step.do, this.#setPolicy());
    else if (step.do === "shared") await world.wait(step.call, this.#shared.step(step));
    else if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "work") await group.work(step.options);
    else if (step.do === "publish") await world.wait("publish", this.#publish(step));
    else if ("group" in step) await world.wait(step.do, this.#operate(group, step));
    else this.#disturb(step);
    if (step.do !== "advance") return;
    await world.wait("the checks", this.#check());
    for (const each of this.#groups) await this.#checkProgress(each);
  }

  /** Ends all failures, and then does what the guide tells an operator to do. */
  async drain(): Promise<void> {
    const world = this.#world;
    this.#healing.abort();
    for (const group of this.#groups.filter(({ workers }) => workers.length > 0)) {
      for (const { options, stop } of group.workers) if (options.isOld) stop.abort();
      if (liveWorkers(group).length === 0) await group.work({});
      const isDone = async (): Promise<boolean> => {
        const { lag, letters, failing } = await this.#survey(group);
        // An event that has only thrown needs no operator.
        for (const { hasThrown, ...event } of failing)
          if (!(hasThrown && group.isRetried)) await this.#retry(group, event);
        if (letters.some(({ state }) => state === "dead")) await this.#redrive(group, letters, {});
        return lag?.lag === 0 && letters.length === 0;
      };
      const hasDrained = await world.until(() => world.wait("an operator", isDone()), SETTLE_MS);
      const state = await world.wait("explain", this.#survey(group));
      world.check("work-ends", hasDrained, () => `${group.name} is at ${JSON.stringify(state)}`);
    }
    await world.wait("the checks", this.#check());
    const stored = await world.wait("read", eventsOf(this.#topic));
    for (const key of new Set(this.#published.map((each) => each.key))) {
      const [got, wanted] = [stored.map(({ payload }) => payload), this.#published].map((all) =>
        String(all.filter((each) => each.key === key).map(({ id }) => id)),
      );
      world.check("published-in-order", got === wanted, () => `${key} has ${got}, not ${wanted}`);
    }
  }

  /** "A longer retention applies as soon as a publisher or a consumer has it", if it is new to the topic. */
  async #deploy(step: Step & { do: "work" | "publish" }): Promise<void> {
    const { release } = step.options;
    if (release === undefined || (step.do === "publish" && step.options.byName)) return;
    if (this.#days === undefined) {
      const first = this.#world.q.topic(definitionOf(this.#options, false, 0));
      await this.#world.wait("create", first.create());
      await this.#world.wait("setPolicy", first.setPolicy({ retention: { ageMs: 2 * DAY_MS } }));
      this.#days = { min: 2, max: 2 };
    }
    if (release > 2 || this.#seen.has(release)) return;
    this.#days.max = Math.max(this.#days.max, 2 + release);
    if (step.do === "publish") {
      if (!this.#started.has(release)) this.#days.min = Math.max(this.#days.min, 2 + release);
      this.#seen.add(release);
    }
    this.#started.add(release);
  }

  async #setPolicy(): Promise<void> {
    if (this.#days === undefined) return;
    await this.#topic.setPolicy({ retention: { ageMs: DAY_MS } });
    const starting = [...this.#started].filter((each) => !this.#seen.has(each));
    this.#days = { min: 1, max: Math.max(1, ...starting.map((each) => 2 + each)) };
  }

  async #publish({ key, count, options }: Publish): Promise<void> {
    const { inTx = 0, release, byName, ...behaviour } = options;
    const [{ transaction }, q] = [this.#world, inTrace(this.#world.q, options.traceparent)];
    const topic = byName
      ? (q.topic<Payload>("t") as TopicHandle<Payload>)
      : q.topic(definitionOf(this.#options, false, release));
    if (byName) {
      await this.#topic.create();
      const error = await topic.publish({ id: -1, key }).catch((thrown: Error) => thrown.message);
      const isRefused = typeof error === "string" && error.includes("without a key");
      this.#world.check("needs-key", isRefused, () => JSON.stringify(error));
    }
    const routing = byName && { key };
    const payloads = upTo(count).map((at) => ({
      ...behaviour,
      key,
      id: this.#published.length + at,
    }));
    this.#published.push(...payloads);
    const events = payloads.map((payload) => ({ payload, ...routing }));
    if (inTx > 0 && transaction !== undefined) {
      const staged = events.splice(0, inTx);
      await transaction((tx) => topic.publishMany(staged, { tx }));
    }
    if (count === 2)
      await Promise.all(events.map(({ payload }) => topic.publish(payload, routing)));
    else await topic.publishMany(events);
  }

  #disturb({ do: fault, pick, ms }: Step & { do: "stop" | "kill" | "pause" }): void {
    const all = this.#groups.flatMap((group) => liveWorkers(group).map((w) => ({ group, ...w })));
    const chosen = all[pick % all.length];
    if (fault === "stop") chosen?.stop.abort();
    else if (fault === "kill" ? chosen?.process.kill() : chosen?.process.pause(ms))
      chosen?.group.disturb(ms, true);
  }

  async #operate(group: Group, { do: verb, pick, options }: Operate): Promise<void> {
    const { letters, failing } = await this.#survey(group);
    const letter = options.isOne && letters[pick % letters.length];
    const chosen = letter ? [letter] : letters;
    const filter = letter ? { partition: letter.partition, position: letter.position } : {};
    const event = failing.map(({ partition, position }) => ({ partition, position }))[
      pick % failing.length
    ];
    if (verb === "redrive") await this.#redrive(group, chosen, filter);
    else if (verb === "reset") await this.#reset(group, pick, options.isOne === true);
    else if (verb === "deleteGroup") await this.#deleteGroup(group);
    else if (verb === "discard") {
      const result = await this.#topic.discard(group.name, filter);
      // The reply names no letters, and further events may have failed since they were listed.
      const isExact = !result.ok || (result.count === chosen.length && this.#world.isExact);
      const failed = this.#published.filter((each) => !isExact && group.mayHaveFailed(each));
      for (const each of [...chosen.map(({ payload }) => payload), ...failed])
        group.historyOf(each).isDropped = true;
    } else if (event !== undefined && verb === "retry") await this.#retry(group, event);
    else if (event !== undefined) {
      await this.#drop(group, (each) => isAt(each, event));
      await this.#topic.skip(group.name, event);
    }
  }

  async #retry(group: Group, event: Place): Promise<void> {
    group.retriedAt.set(event.partition, this.#world.now());
    this.#world.note("retried", await this.#topic.retry(group.name, event));
  }

  async #redrive(group: Group, letters: readonly Letter[], filter: Partial<Place>) {
    for (const { payload } of letters) group.historyOf(payload).wasRedriven = true;
    group.redrives++;
    group.isRedriving = !("position" in filter);
    this.#world.note("redriven", await this.#topic.redrive(group.name, filter));
    if (group.isRedriving) group.markRedriven();
    group.isRedriving = false;
  }

  async #reset(group: Group, pick: number, isOne: boolean): Promise<void> {
    const [{ lag }, events] = [await this.#survey(group), await eventsOf(this.#topic)];
    const target = isOne ? events[pick % events.length] : undefined;
    const to = target?.position ?? (pick % 2 === 0 ? "beginning" : "end");
    const isPassed = ({ partition, position }: Place): boolean =>
      position >= (lag?.partitions[partition]?.position ?? 0) &&
      (target ? partition === target.partition && position < target.position : to === "end");
    await this.#drop(group, isPassed);
    group.resets++;
    group.disturb(0, false);
    await this.#topic.reset(group.name, to, { partition: target?.partition });
  }

  async #deleteGroup(group: Group): Promise<void> {
    if (!(await this.#topic.deleteGroup(group.name)).ok) return;
    group.resets++;
    group.disturb(0, false);
  }

  async #drop(group: Group, isDropped: (event: Place) => boolean): Promise<void> {
    for (const event of await eventsOf(this.#topic))
      if (isDropped(event)) group.historyOf(event.payload).isDropped = true;
  }

  /** Reads the positions before the letters, because an event moves from the first to the second. */
  async #survey({ name }: Group) {
    const { groups, trouble } = await this.#topic.explain();
    const lag = groups.find(({ group }) => group === name);
    const listed = lag?.deadLetters ? await take(this.#topic.deadLetters({ group: name })) : [];
    const failing = (lag?.partitions ?? []).flatMap(({ partition, failing: event }) =>
      event === undefined
        ? []
        : [{ partition, position: event.position, hasThrown: event.error === "Error: failed" }],
    );
    return { lag, trouble, failing, letters: listed as Letter[] };
  }

  /** An event that is not failing must not wait beside idle workers until an operator wakes them. */
  async #checkProgress(group: Group): Promise<void> {
    const [world, { starts }] = [this.#world, group];
    // A handler "holds its partition, and counts against concurrency". After a crash, "others take over
    // when its session has expired". Waiting for that would keep the next steps from meeting a takeover.
    if (!group.isIdle || liveWorkers(group).length === 0 || world.now() <= group.disturbedUntil)
      return;
    const goesOn = async (): Promise<boolean> => {
      const { groups } = await world.wait("explain", this.#topic.explain());
      const { partitions = [] } = groups.find((each) => each.group === group.name) ?? {};
      return group.starts > starts || partitions.every(({ lag, failing }) => lag === 0 || failing);
    };
    world.check(
      "ready-work-runs",
      await world.until(goesOn, SETTLE_MS),
      () => `${group.name} is idle`,
    );
  }

  /** The workers go on meanwhile, so the counts lie between the positions before and after. */
  async #checkCounts(group: Group, before: GroupLag): Promise<void> {
    const totals = await totalsOf(this.#topic, group.name);
    const { lag: after = before } = await this.#survey(group);
    const [{ length }, ended] = [this.#published, totals.done + totals.failed];
    // "An event that a reset or a redrive repeats counts again."
    const least = group.resets > 0 ? 0 : length - before.lag;
    const most = group.resets > 0 ? Infinity : length - after.lag;
    const runs = this.#published.filter((each) => group.historyOf(each).hasRun).length;
    this.#world.check(
      "counts-are-true",
      totals.added === length &&
        totals.failed >= before.deadLetters &&
        ended >= least &&
        (group.redrives > 0 ? totals.done : ended) <= most &&
        (group.resets > 0 || totals.done <= runs),
      () => JSON.stringify({ totals, length, least, most, runs }),
    );
  }

  async #check(): Promise<void> {
    const world = this.#world;
    if (this.#published.length === 0) return;
    const events = await eventsOf(this.#topic);
    const { length } = this.#published;
    world.check("history-stays", events.length === length, () => `${events.length} of ${length}`);
    if (this.#days !== undefined) {
      const { retention } = (await this.#topic.explain()).policy;
      const days = retention.latestPerKey ? NaN : Number(retention.ageMs) / DAY_MS;
      const isRight = days >= this.#days.min && days <= this.#days.max;
      world.check("policy-in-force", isRight, () => JSON.stringify([retention, this.#days]));
    }
    for (const group of this.#groups.filter(({ workers }) => workers.length > 0)) {
      const beganAt = world.now();
      const { lag, letters, trouble } = await this.#survey(group);
      const hasTrouble = lag !== undefined && lag.stopped + lag.deadLetters > 0;
      world.check("trouble", !hasTrouble || trouble !== undefined, () => "no trouble is shown");
      const slowMs = this.#options.slowMs ?? 900_000;
      const isSlow = (lag?.wait?.longestMs ?? 0) > slowMs;
      const isShown = new RegExp(`group ${group.name} [^;]* behind`).test(trouble ?? "");
      const hasWait = lag?.wait?.slowMs === (lag?.lag ? slowMs : undefined);
      world.check("slow-is-trouble", hasWait && isSlow === isShown, () =>
        JSON.stringify([trouble, lag]),
      );
      if (lag !== undefined) checkWait(world, lag, events, beganAt);
      if (lag !== undefined) await this.#checkCounts(group, lag);
      for (const event of events) {
        const [{ payload }, history] = [event, group.historyOf(event.payload)];
        const name = `event ${payload.id} of ${group.name}`;
        const { position = 0, failing } = lag?.partitions[event.partition] ?? {};
        const isLetter = letters.some((each) => isAt(each, event));
        const isStopped = failing?.state === "stopped" && failing.position === event.position;
        const hasCause = !(isLetter || isStopped) || group.mayHaveFailed(payload);
        world.check("failure-has-cause", hasCause, () => `${name} has failed`);
        if (isLetter) history.isDropped = false;
        if (isLetter || event.position >= position) continue;
        const effect = payload.transact && ["effect", group.name, String(payload.id)];
        const effects = Number((effect && (await world.q.kv.get(effect))?.value) ?? 0);
        // "An event that a reset or a deleted group repeats commits its transact again."
        world.check(
          "effect-once",
          effects <= 1 + group.resets,
          () => `${name}: ${effects} effects`,
        );
        const isDone = effect ? effects > 0 : history.hasRun;
        world.check("nothing-lost", isDone || history.isDropped, () => `${name} was passed`);
      }
    }
  }
}

interface Place {
  readonly partition: number;
  readonly position: number;
}

interface Letter extends Place {
  readonly payload: Payload;
  readonly state: string;
}

/** HIS-23: a group "waits since its oldest unhandled event was published". */
function checkWait(
  world: World,
  { partitions, wait }: GroupLag,
  events: readonly (Place & { readonly publishedAt: Date })[],
  beganAt: number,
): void {
  const times = events
    .filter(({ partition, position }) => position >= (partitions[partition]?.position ?? 0))
    .map(({ publishedAt }) => Number(publishedAt));
  if (times.length === 0) return;
  const [oldestAt, longestMs] = [Math.min(...times), wait?.longestMs ?? NaN];
  const leastMs = beganAt - oldestAt;
  const errorMs = waitErrorMs(world);
  const isTrue = longestMs >= leastMs - errorMs && longestMs <= world.now() - oldestAt + errorMs;
  world.check("wait-is-true", isTrue, () => JSON.stringify({ wait, leastMs }));
}

function isAt(a: Place, b: Place): boolean {
  return a.partition === b.partition && a.position === b.position;
}

function liveWorkers({ workers }: Group): Group["workers"] {
  return workers.filter(({ process, stop }) => !process.isKilled && !stop.signal.aborted);
}

swarmTest(
  "[CON-3] [CON-8] [CON-10] [CON-12] [CON-13] [TOP-12] [HIS-23] [HIS-30] a topic keeps the promises of its guides",
  {
    features: FEATURES,
    generate,
    run: async (world, { options, steps }: TopicProgram) => {
      const run = new Run(world, options);
      for (const step of steps) await run.step(step);
      await run.drain();
    },
  },
);
