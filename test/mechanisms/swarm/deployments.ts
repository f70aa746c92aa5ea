/** Random deployments and overrides under traffic, for the swarms of queues, outboxes and sagas. */
import { isDeepStrictEqual } from "node:util";
import type { PolicyOverride, Primitives, Work } from "../../../src/sdk/index.ts";
import { upTo } from "../../support/shorthands.ts";
import type { Draw } from "./draw.ts";
import { swarmTest } from "./swarm.ts";
import type { Process, World } from "./world.ts";

interface Policy {
  readonly timeoutMs?: number | undefined;
  readonly claimMs?: number | undefined;
  readonly retry?: { readonly attempts?: number | undefined } | undefined;
}

/** The payload of a job. `attempts` is what its policy must allow, or 0 for the default. */
export interface Item {
  readonly attempts: number;
  readonly tenant?: string;
}

/** A step of a saga has no `maxAttempts`. */
interface Job {
  readonly payload: Item;
  readonly attempt: number;
  readonly maxAttempts?: number;
}

/** One object, as a process with the given options sees it. Without them, it has only the name. */
type Open = (
  q: Primitives,
  options?: Policy,
) => {
  readonly handle: {
    setPolicy(policy?: Policy): Promise<unknown>;
    override(limits: PolicyOverride): Promise<unknown>;
    clearOverride(): Promise<unknown>;
    explain(): Promise<{ policy?: Policy | undefined; override?: PolicyOverride | undefined }>;
  };
  add(this: void, item: Item): Promise<unknown>;
  work(
    this: void,
    handler: (job: Job) => Promise<void>,
    options: { signal: AbortSignal; concurrency: number },
  ): Work;
};

const CHANGES = ["set", "concurrency", "rate", "clear"] as const;
const FEATURES = [...CHANGES, "stop", "kill", "name only", "no options", "tenant"] as const;

/** `n` is a release, a worker counted back from the latest, a limit or a time. */
interface Step {
  readonly do: (typeof CHANGES)[number] | "stop" | "kill" | "add" | "work" | "wait";
  readonly n: number;
  /** The tenant of the jobs. A limit with a tenant is one of `perTenant`. */
  readonly tenant?: string | undefined;
}

/** Guide: a rollback takes at most 30 s after a stop, and three minutes after a kill. */
const [STOPPED_MS, KILLED_MS] = [30_000, 180_000];

/** The release whose definition has no options. */
const EMPTY = 4;
/** Guide: "If its queue had no policy then, it gets them at its first claim." */
const ANY = -1;

/** Release 0 has no definition. */
function policyOf(release = 0): Policy | undefined {
  if (release === 0) return undefined;
  if (release === EMPTY) return {};
  return {
    timeoutMs: 60_000 + release,
    claimMs: 8_000 * release,
    retry: { attempts: 100 * release },
  };
}

function generate(
  draw: Draw<(typeof FEATURES)[number]>,
  hasTenants: boolean,
): { options: object; steps: Step[] } {
  const tenant = () =>
    hasTenants ? draw.sometimes("tenant", () => draw.pick(["a", "b"])) : undefined;
  const of = (kind: Step["do"], least: number) => () => ({
    do: kind,
    n: least + draw.below(3),
    tenant: tenant(),
  });
  const least = (): number =>
    draw.sometimes("name only", () => 0) ?? draw.sometimes("no options", () => EMPTY - 2) ?? 1;
  const steps = draw.steps<Step>([
    [undefined, 3, () => of("add", least())()],
    [undefined, 3, () => of("work", least())()],
    [undefined, 4, () => ({ do: "wait", n: draw.pick([100, 1_500, STOPPED_MS, KILLED_MS]) })],
    ["stop", 3, of("stop", 0)],
    ["kill", 2, of("kill", 0)],
    ...CHANGES.map((f) => [f, 1, of(f, 1)] as const),
  ]);
  return { options: {}, steps };
}

class Deployments {
  readonly #world: World;
  readonly #open: Open;
  readonly #workers: { release: number; process: Process; stop(): Promise<void> }[] = [];
  readonly #runs: { startedAt: number; process: Process; item: Item; hasEnded?: true }[] = [];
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
  #tenantRateSince = 0;
  #added = 0;

  constructor(world: World, open: Open) {
    [this.#world, this.#open] = [world, open];
  }

  async act({ do: kind, n, tenant }: Step): Promise<void> {
    const [world, { handle }] = [this.#world, this.#open(this.#world.q)];
    if (kind === "wait") await world.advance(world.isExact ? n : 100);
    else if (kind === "work") await this.#work(n);
    else if (kind === "stop" || kind === "kill") await this.#end(kind, n);
    else if (kind === "add") await this.#add(n, tenant);
    else if (kind === "set") {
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
      const { perTenant } = this.#override;
      if (perTenant?.rate === undefined) this.#tenantRateSince = world.now();
      const changed = tenant ? { perTenant: { ...perTenant, ...limit } } : limit;
      this.#override = kind === "clear" ? {} : { ...this.#override, ...changed };
      const given = tenant ? { perTenant: limit } : limit;
      await world.wait(kind, kind === "clear" ? handle.clearOverride() : handle.override(given));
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

  /** Guide: if "a new producer starts before its workers", its jobs get the retries that it states. */
  async #add(release: number, tenant: string | undefined): Promise<void> {
    const hasOptions = release !== 0 && release !== EMPTY;
    if (this.#order.length === 0 && hasOptions) [this.#order, this.#last] = [[release], release];
    // Specification: that does not hold "while a policy from `setPolicy` has no worker".
    const isAhead = hasOptions && !this.#order.includes(release) && this.#set === undefined;
    const policy = policyOf(isAhead ? release : this.#last);
    const attempts = policy === undefined ? ANY : (policy.retry?.attempts ?? 0);
    const { add } = this.#open(this.#world.q, policyOf(release));
    this.#added += 4;
    const adding = upTo(4).map(() => add({ attempts, ...(tenant && { tenant }) }));
    await this.#world.wait("add", Promise.all(adding));
  }

  async #work(release: number): Promise<void> {
    const [process, stopping] = [await this.#world.start(), new AbortController()];
    const options = { signal: stopping.signal, concurrency: 3 };
    const { work } = this.#open(process.q, policyOf(release));
    const { done } = work((job) => this.#handle(process, job), options);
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
      this.#open(this.#world.q).handle.explain(),
    );
    if (isDeepStrictEqual(policy, policyOf(worker.release))) this.#last = worker.release;
    this.#settlesAt = this.#world.now() + (this.#mayMissWorker ? KILLED_MS : STOPPED_MS);
  }

  /** Checks the overridden limits of a tenant, or by default those of the whole object. */
  #checkLimits(tenant?: string): void {
    const [world, now] = [this.#world, this.#world.now()];
    const runs = this.#runs.filter(({ item }) => !tenant || item.tenant === tenant);
    const [limits, since] = tenant
      ? [this.#override.perTenant, this.#tenantRateSince]
      : [this.#override, this.#rateSince];
    const { concurrency = Infinity, rate = "Infinity" } = limits ?? {};
    const held = runs.filter((run) => !run.hasEnded && !run.process.isKilled).length;
    const recent = runs.filter((run) => run.startedAt > Math.max(since, now - 999));
    // Limits apply to claims. Only in virtual time does a handler begin at the time of its claim.
    const fits = held < concurrency && recent.length < Number.parseFloat(rate);
    world.check("override-holds", fits || !world.isExact, () => `${held} run, ${recent.length}/s`);
  }

  async #handle(process: Process, { payload: item, attempt, maxAttempts }: Job): Promise<void> {
    const [world, runs] = [this.#world, this.#runs];
    this.#checkLimits();
    if (item.tenant) this.#checkLimits(item.tenant);
    // On a real backend, a rollback can come between the test's last view and an add.
    if (maxAttempts !== undefined && world.isExact) {
      // No handler fails, so each earlier attempt is a lost claim.
      const allowed = maxAttempts - (attempt - 1);
      const isDefault = allowed === 5 || maxAttempts === Number.MAX_SAFE_INTEGER;
      const isRight = item.attempts === ANY || item.attempts === (isDefault ? 0 : allowed);
      world.check("job-keeps-its-policy", isRight, () => `${allowed}, and not ${item.attempts}`);
    }
    const run: (typeof runs)[number] = { startedAt: world.now(), process, item };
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
      const explained = await world.wait("explain", this.#open(world.q).handle.explain());
      release = [1, 2, 3, EMPTY].find((n) => isDeepStrictEqual(policyOf(n), explained.policy));
      shown = explained.override ?? {};
      const isLater = order.indexOf(release ?? 0) > order.indexOf(wanted ?? 0);
      const isAwaited = release === this.#last && isLater;
      const mayWait = this.#set === undefined && world.now() <= this.#settlesAt + 1;
      return release === wanted || (isAwaited && mayWait);
    };
    const holds = world.isExact ? await isRight() : await world.until(isRight, 5_000);
    world.check("policy-in-force", holds, () => `release ${release}, and not ${wanted}`);
    const stays = isDeepStrictEqual(shown, this.#override);
    world.check("override-stays", stays, () => JSON.stringify(shown));
    this.#last = release;
  }
}

export function deploymentSwarm(kind: string, open: Open): void {
  swarmTest(`[POL-3] ${kind} has the right policy through random deployments and overrides`, {
    features: FEATURES,
    generate: (draw) => generate(draw, kind !== "an outbox"),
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
