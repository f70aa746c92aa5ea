/** Random deployments and overrides under traffic, for the swarms of queues, outboxes and sagas. */
import type { PolicyOverride, Primitives, Work } from "../../../src/sdk/index.ts";
import { upTo } from "../../support/shorthands.ts";
import type { Draw } from "./draw.ts";
import { swarmTest } from "./swarm.ts";
import type { Process, World } from "./world.ts";

interface Policy {
  readonly timeoutMs?: number | undefined;
  readonly claimMs?: number | undefined;
}

/** One object, as a process with the given options sees it. */
type Open = (
  q: Primitives,
  options: Policy,
) => {
  readonly handle: {
    setPolicy(policy: Policy): Promise<unknown>;
    override(limits: PolicyOverride): Promise<unknown>;
    clearOverride(): Promise<unknown>;
    explain(): Promise<{ policy?: Policy | undefined; override?: PolicyOverride | undefined }>;
  };
  add(this: void): Promise<unknown>;
  work(
    this: void,
    handler: () => Promise<void>,
    options: { signal: AbortSignal; concurrency: number },
  ): Work;
};

const FEATURES = ["stop", "kill", "set", "concurrency", "rate", "clear", "name only"] as const;

/** `n` is a release, a worker counted back from the latest, a limit or a time. */
interface Step {
  readonly do: Exclude<(typeof FEATURES)[number], "name only"> | "add" | "work" | "wait";
  readonly n: number;
}

/** Guide: a rollback takes at most 30 s after a stop, and three minutes after a kill. */
const [STOPPED_MS, KILLED_MS] = [30_000, 180_000];

/** Release 0 has no definition. */
function policyOf(release: number): Policy {
  return release === 0 ? {} : { timeoutMs: 60_000 + release, claimMs: 8_000 * release };
}

function generate(draw: Draw<(typeof FEATURES)[number]>): { options: object; steps: Step[] } {
  const of = (kind: Step["do"], least: number) => () => ({ do: kind, n: least + draw.below(3) });
  const least = (): number => draw.sometimes("name only", () => 0) ?? 1;
  const steps = draw.steps<Step>([
    [undefined, 3, () => of("add", least())()],
    [undefined, 3, () => of("work", least())()],
    [undefined, 4, () => ({ do: "wait", n: draw.pick([100, 1_500, STOPPED_MS, KILLED_MS]) })],
    ["stop", 3, of("stop", 0)],
    ["kill", 2, of("kill", 0)],
    ...(["set", "concurrency", "rate", "clear"] as const).map((f) => [f, 1, of(f, 1)] as const),
  ]);
  return { options: {}, steps };
}

class Deployments {
  readonly #world: World;
  readonly #open: Open;
  readonly #workers: { release: number; process: Process; stop(): Promise<void> }[] = [];
  readonly #runs: { startedAt: number; process: Process; hasEnded?: true }[] = [];
  /** The releases in the order of their first appearance. */
  #order: number[] = [];
  /** The release of `setPolicy`, until a worker has it or a new release appears. */
  #set: number | undefined;
  #last: number | undefined;
  /** When the latest rollback must be over. */
  #settlesAt = 0;
  #mayMissWorker = false;
  #override: PolicyOverride = {};
  #rateSince = 0;
  #added = 0;

  constructor(world: World, open: Open) {
    [this.#world, this.#open] = [world, open];
  }

  async act({ do: kind, n }: Step): Promise<void> {
    const [world, { handle }] = [this.#world, this.#open(this.#world.q, {})];
    if (kind === "wait") await world.advance(world.isExact ? n : 100);
    else if (kind === "work") await this.#work(n);
    else if (kind === "stop" || kind === "kill") await this.#end(kind, n);
    else if (kind === "add") {
      if (this.#order.length === 0 && n > 0) [this.#order, this.#last] = [[n], n];
      this.#added += 4;
      await world.wait(kind, Promise.all(upTo(4).map(this.#open(world.q, policyOf(n)).add)));
    } else if (kind === "set") {
      const hasWorker = this.#workers.some(({ release }) => release === n);
      await world.wait(kind, handle.setPolicy(policyOf(n)));
      this.#order = [...this.#order.filter((each) => each !== n), n];
      this.#last = n;
      this.#set = n;
      // A worker takes it over with its next turn. A new one takes a turn at once.
      if (hasWorker) await this.#work(n);
    } else {
      const limit = kind === "rate" ? { rate: `${n}/s` as const } : { concurrency: n };
      if (this.#override.rate === undefined) this.#rateSince = world.now();
      this.#override = kind === "clear" ? {} : { ...this.#override, ...limit };
      await world.wait(kind, kind === "clear" ? handle.clearOverride() : handle.override(limit));
    }
    await world.advance(5);
    await this.#check();
  }

  async drain(): Promise<void> {
    await this.act({ do: "clear", n: 0 });
    await this.act({ do: "work", n: 0 });
    const left = (): number => this.#added - this.#runs.filter((run) => run.hasEnded).length;
    const hasEnded = await this.#world.until(() => left() <= 0, KILLED_MS);
    this.#world.check("accepted-work-ends", hasEnded, () => `${left()} are left`);
  }

  async #work(release: number): Promise<void> {
    const [process, stopping] = [await this.#world.start(), new AbortController()];
    const options = { signal: stopping.signal, concurrency: 3 };
    const { work } = this.#open(process.q, policyOf(release));
    const { done } = work(() => this.#handle(process), options);
    if (!this.#world.isExact) await this.#world.advance(200 + 4 * this.#world.stallMs);
    if (release === 0) return;
    this.#workers.push({ release, process, stop: () => (stopping.abort(), done) });
    if (!this.#order.includes(release)) this.#order.push(release);
    if (this.#order.at(-1) === release) this.#set = undefined;
    if (this.#mayMissWorker) this.#settlesAt = this.#world.now() + KILLED_MS;
  }

  async #end(how: "stop" | "kill", which: number): Promise<void> {
    const [worker] = this.#workers.splice(-1 - which, 1);
    if (worker === undefined) return;
    if (how === "kill" && worker.process.kill()) this.#mayMissWorker = true;
    else await this.#world.wait("stop", worker.stop());
    // While it drained, the newest live worker may have brought its policy back.
    const { policy } = await this.#world.wait(
      "explain",
      this.#open(this.#world.q, {}).handle.explain(),
    );
    if (policy?.timeoutMs === policyOf(worker.release).timeoutMs) this.#last = worker.release;
    this.#settlesAt = this.#world.now() + (this.#mayMissWorker ? KILLED_MS : STOPPED_MS);
  }

  async #handle(process: Process): Promise<void> {
    const [world, runs, now] = [this.#world, this.#runs, this.#world.now()];
    const { concurrency = Infinity, rate = "Infinity" } = this.#override;
    const held = runs.filter((run) => !run.hasEnded && !run.process.isKilled).length;
    const recent = runs.filter((run) => run.startedAt > Math.max(this.#rateSince, now - 999));
    // Limits apply to claims. Only in virtual time does a handler begin at the time of its claim.
    const fits = held < concurrency && recent.length < Number.parseFloat(rate);
    world.check("override-holds", fits || !world.isExact, () => `${held} run, ${recent.length}/s`);
    const run: (typeof runs)[number] = { startedAt: now, process };
    runs.push(run);
    await process.sleep(world.isExact ? 400 : 20);
    run.hasEnded = true;
  }

  async #check(): Promise<void> {
    const [world, order] = [this.#world, this.#order];
    const live = order.findLast((n) => this.#workers.some(({ release }) => release === n));
    let [release, shown]: [number | undefined, PolicyOverride] = [undefined, {}];
    const wanted = this.#set ?? live ?? this.#last;
    const isRight = async (): Promise<boolean> => {
      const explained = await world.wait("explain", this.#open(world.q, {}).handle.explain());
      release = order.find((n) => policyOf(n).timeoutMs === explained.policy?.timeoutMs);
      shown = explained.override ?? {};
      const isLater = order.indexOf(release ?? 0) > order.indexOf(wanted ?? 0);
      const isAwaited = release === this.#last && isLater;
      const mayWait = this.#set === undefined && world.now() <= this.#settlesAt + 1;
      return release === wanted || (isAwaited && mayWait);
    };
    const holds = world.isExact ? await isRight() : await world.until(isRight, 5_000);
    world.check("policy-in-force", holds, () => `release ${release}, and not ${wanted}`);
    const { concurrency, rate } = this.#override;
    const stays = shown.concurrency === concurrency && shown.rate === rate;
    world.check("override-stays", stays, () => JSON.stringify(shown));
    this.#last = release;
  }
}

export function deploymentSwarm(kind: string, open: Open): void {
  swarmTest(`[POL-3] ${kind} has the right policy through random deployments and overrides`, {
    features: FEATURES,
    generate,
    run: async (world, { steps }) => {
      const deployments = new Deployments(world, open);
      for (const step of steps) {
        world.note(step.do, step.n);
        await deployments.act(step);
      }
      await deployments.drain();
    },
  });
}
