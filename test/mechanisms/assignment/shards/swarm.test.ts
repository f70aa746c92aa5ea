/** Runs random programs of members, senders and operators against a shard map. */
import type {
  OwnedShard,
  Route,
  ShardInfo,
  ShardOwner,
  ShardRange,
  ShardRouter,
  ShardsHandle,
  ShardsOptions,
} from "../../../../src/sdk/index.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { World } from "../../swarm/world.ts";
import { hangs, keepsFailing, type Member, Members } from "../group/swarm-members.ts";
import {
  drawMember,
  drawSteps,
  durationOf,
  MEMBER_FEATURES,
  type MemberOptions,
  type MemberStep,
} from "../group/swarm-program.ts";

const FEATURES = [
  ...MEMBER_FEATURES,
  ...["hash", "slow-load", "fails-serving", "same-address", "slow-request", "old-route"],
  ...["split", "merge", "move", "drain-address"],
] as const;

/** These are also the boundaries of a map by key. */
const KEYS = ["b", "d", "f", "k", "p", "é", "中"];

interface Options extends MemberOptions {
  readonly address?: string | undefined;
  readonly loadMs?: number | undefined;
  /** A callback that ends early does so after it has begun to serve. */
  readonly failsServing?: boolean | undefined;
}

/** `which` chooses a shard, and `other` a key or a member. */
interface Change {
  readonly do: "split" | "merge" | "move" | "unpin" | "drain" | "undrain";
  readonly which: number;
  readonly other: number;
}

type Step =
  | Change
  | { readonly do: "join"; readonly options: Options }
  /** Sends a request for each key. */
  | { readonly do: "send"; readonly options: { ms?: number | undefined; old?: true | undefined } };

interface Program {
  readonly layout: ShardsOptions;
  readonly options: object;
  readonly steps: readonly (Step | MemberStep)[];
}

function generate(draw: Draw<(typeof FEATURES)[number]>): Program {
  const change = (what: Change["do"]) => (): Step => ({
    do: what,
    which: draw.below(100),
    other: draw.below(100),
  });
  const join = (): Step => ({
    do: "join",
    options: {
      ...drawMember(draw),
      address: draw.sometimes("same-address", () => "shared"),
      loadMs: draw.sometimes("slow-load", () => durationOf(draw)),
      failsServing: draw.sometimes("fails-serving", () => true),
    },
  });
  const send = (): Step => ({
    do: "send",
    options: {
      ms: draw.sometimes("slow-request", () => durationOf(draw)),
      old: draw.sometimes("old-route", () => true as const),
    },
  });
  return {
    layout: draw.has("hash")
      ? { by: "hash", count: draw.has("many") ? 9 : 2 }
      : { by: "key", boundaries: draw.has("many") ? KEYS : [] },
    options: {},
    steps: drawSteps<(typeof FEATURES)[number], Step>(draw, [
      [undefined, 3, join],
      [undefined, 3, send],
      ["split", 3, change("split")],
      ["merge", 2, change("merge")],
      ["move", 2, change("move")],
      ["move", 1, change("unpin")],
      ["drain-address", 1, change("drain")],
      ["drain-address", 1, change("undrain")],
    ]),
  };
}

/** None of the keys has a surrogate, so `<` has the order of UTF-8. */
const overlap = (a: ShardRange, b: ShardRange): boolean =>
  a.start < (b.end ?? "\uffff") && b.start < (a.end ?? "\uffff");
const addressOf = ({ options, process }: Member<Options>): string =>
  options.address ?? process.name;

class Run {
  readonly #world: World;
  readonly #program: Program;
  readonly #shards: ShardsHandle;
  readonly #members: Members<OwnedShard, Options>;
  readonly #owners = new Map<Member<Options>, ShardOwner>();
  readonly #drained = new Set<string>();
  readonly #routes = new Map<string, Route>();
  /** For each key, the last owner that accepted a request. */
  readonly #accepted = new Map<string, { owned: OwnedShard; epoch: number }>();
  #listed: readonly ShardInfo[] = [];

  constructor(world: World, program: Program) {
    [this.#world, this.#program] = [world, program];
    this.#shards = world.q.shards("s", program.layout);
    this.#members = new Members<OwnedShard, Options>(world, overlap);
  }

  async #join(options: Options): Promise<void> {
    const isListed = async (name: string): Promise<boolean> =>
      (await this.#shards.explain()).holders.some(({ who }) => who.startsWith(name));
    await this.#members.join(
      options,
      (member, given) => {
        const shards = member.process.q.shards("s", this.#program.layout);
        const call = (owned: OwnedShard): Promise<void> =>
          this.#members.call(member, owned, (endsEarly) => this.#serve(member, owned, endsEarly));
        const owner = shards.work(call, { ...given, address: addressOf(member) });
        this.#owners.set(member, owner);
        return owner;
      },
      isListed,
    );
  }

  async #serve(member: Member<Options>, owned: OwnedShard, endsEarly: boolean): Promise<void> {
    const { process, options } = member;
    this.#checkPrevious(owned);
    if (endsEarly && options.failsServing)
      return await Promise.race([owned.serve(), process.sleep(500)]);
    await process.sleep(options.loadMs ?? 0);
    if (!endsEarly) await owned.serve();
  }

  #checkPrevious({ previous, contains }: OwnedShard): void {
    const world = this.#world;
    for (const part of previous) {
      const { shard, token, address, released } = part;
      const last = this.#members.tenures.find(
        ({ owned }) => owned.shard === shard && owned.token === token,
      );
      const hasReturned = last?.requests === 0 && last.threw === false;
      // "Its owner's callback threw, or its owner lost its session" (shards.md).
      const mayHaveLost = last?.member.process.isKilled || last?.member.mayLoseAt !== Infinity;
      const isTrue = released ? hasReturned : !hasReturned || mayHaveLost;
      const isNamed = last !== undefined && addressOf(last.member) === address;
      world.check("previous-is-true", isNamed && isTrue, () => JSON.stringify(part));
    }
    for (const [key, { owned }] of this.#accepted) {
      const isNamed = previous.some((part) => overlap(part, owned) && part.token >= owned.token);
      world.check("previous-has-the-data", isNamed || !contains(key), () => key);
    }
  }

  /** Returns the processes at the address of `route` that can answer. */
  #receivers(route: Route): [Member<Options>, ShardOwner][] {
    return [...this.#owners].filter(([member]) => {
      const isUp = !member.process.isKilled && member.process.pausedUntil <= this.#world.now();
      return isUp && route.ok && route.address === addressOf(member);
    });
  }

  #send(key: string, route: Route, ms: number): void {
    const [world, epoch] = [this.#world, route.ok ? route.epoch : 0];
    const work = async ({ process }: Member, owned: OwnedShard): Promise<void> => {
      const last = this.#accepted.get(key) ?? { owned, epoch };
      const isLatest = last.owned === owned ? epoch === last.epoch : epoch > last.epoch;
      const tenure = this.#members.held.find((each) => each.owned === owned);
      const isOwner = tenure !== undefined && owned.contains(key) && !owned.signal.aborted;
      world.check("only-the-owner-accepts", isOwner && isLatest, () => key);
      this.#accepted.set(key, { owned, epoch });
      if (tenure === undefined) return;
      tenure.requests++;
      await process.sleep(ms).finally(() => tenure.requests--);
    };
    for (const [member, owner] of this.#receivers(route)) {
      let isLost = false;
      const request = async (owned: OwnedShard): Promise<void> => {
        await work(member, owned);
        isLost = !isHeld(owned);
      };
      // "If it is lost before that, throws an indefinite LOST". The world keeps a broken promise.
      const isLoss = (error: unknown): boolean => (error as { code?: string }).code === "LOST";
      owner
        .tryRun({ key, epoch }, request)
        .then(
          () => world.check("success-means-held", !isLost, () => key),
          (error: unknown) =>
            world.check("no-error", isLoss(error) && (isLost || !world.isExact), () =>
              String(error),
            ),
        )
        .catch(() => {});
    }
  }

  async #list(): Promise<readonly ShardInfo[]> {
    const shards: ShardInfo[] = [];
    for await (const shard of this.#shards.list()) shards.push(shard);
    const covers = shards.every(({ start }, at) => start === (at === 0 ? "" : shards[at - 1]?.end));
    this.#world.check("shards-cover-all-keys", covers, () => JSON.stringify(shards));
    return (this.#listed = shards);
  }

  async #change({ do: what, which, other }: Change): Promise<void> {
    const [shards, before, { all }] = [this.#shards, await this.#list(), this.#members];
    const [{ id }, next] = before.slice(which % before.length) as [ShardInfo, ShardInfo?];
    const member = all[other % all.length];
    const address = member === undefined ? "nowhere" : addressOf(member);
    const boundary = this.#program.layout.by === "key" ? KEYS[other % KEYS.length] : undefined;
    this.#members.changes += 2;
    const result = await {
      split: () => shards.split(id, { boundary }),
      merge: () => shards.merge(id, next?.id ?? id),
      move: () => shards.move(id, { to: address }),
      unpin: () => shards.unpin(id),
      drain: () => shards.drain(address),
      undrain: () => shards.undrain(address),
    }[what]();
    this.#world.note("result", result);
    if (result.ok && what === "drain") this.#drained.add(address);
    if (result.ok && what === "undrain") this.#drained.delete(address);
    const after = await this.#list();
    const growth = result.ok ? Number(what === "split") - Number(what === "merge") : 0;
    const isPinned = after.some((shard) => shard.id === id && shard.pinnedTo === address);
    const isTrue =
      after.length === before.length + growth && (what !== "move" || !result.ok || isPinned);
    this.#world.check("result-is-true", isTrue, () => JSON.stringify(result));
  }

  /** Compares `list`, `explain` and the router with the callbacks that run, and with the guide. */
  async #problem(router: ShardRouter): Promise<string | undefined> {
    const [shards, { holders, trouble }] = [await this.#list(), await this.#shards.explain()];
    const { active, held } = this.#members;
    const stuck = held.filter(hangs);
    if (held.some((tenure) => tenure.owned.signal.aborted && !hangs(tenure))) return "one releases";
    const holderOf = ({ process }: Member) =>
      holders.find(({ who }) => who.startsWith(`${process.name}@`));
    const listed = new Set([...active, ...stuck.map(({ member }) => member)]);
    if (holders.length !== listed.size || ![...listed].every(holderOf)) return "the members differ";
    const failing = active.filter(
      (member) => keepsFailing(member) && holderOf(member)?.shards !== 0,
    );
    if ((stuck.length + failing.length > 0 || listed.size === 0) !== (trouble !== undefined))
      return `trouble is ${trouble}`;
    // "While its callbacks keep failing, a member keeps its shards, and `explain` shows its error."
    if (active.some((member) => !keepsFailing(member) && holderOf(member)?.error !== undefined))
      return "a healthy member has an error";
    const willing = active.filter((member) => !this.#drained.has(addressOf(member)));
    // "A drained member gets shards only if all members are drained."
    const takers = willing.length > 0 ? willing : active;
    const balanced: (Member | undefined)[] = [];
    for (const shard of shards) {
      const { id, state, address, token, epoch = 0, pinnedTo } = shard;
      // "A callback that never returns keeps its range, and nobody serves it."
      if (takers.length === 0 || stuck.some(({ owned }) => overlap(owned, shard))) continue;
      // "While that member is gone, another one serves the shard."
      const isPinned = takers.some((member) => addressOf(member) === pinnedTo);
      if (isPinned && address !== pinnedTo) return `shard ${id} is not where it is pinned`;
      const member = held.find(({ owned }) => owned.shard === id && owned.token === token)?.member;
      if (shard.movingTo !== undefined) return `shard ${id} moves`;
      // "Pinned shards count in nobody's share".
      const there = takers.filter((each) => addressOf(each) === address);
      if (!isPinned) balanced.push(there.length === 1 ? there[0] : member);
      // "A callback that throws or returns early is called again after a pause".
      if (there.some((each) => failing.includes(each) && (member ?? each) === each)) continue;
      if (member === undefined || !takers.includes(member)) return `shard ${id} is at ${address}`;
      const [route] = router.routeRange({ start: shard.start });
      const isRouted = route?.ok === true && route.address === address && route.epoch === epoch;
      const isServed = this.#owners.get(member)?.check({ shard: id, epoch }).ok === true;
      if (state !== "serving" || !isRouted || !isServed) return `shard ${id} is not served`;
    }
    // `#settle` counts only the shards of running callbacks, so it cannot tell which moves were needed.
    if (stuck.length + failing.length > 0) this.#members.changes += 2;
    // `list` does not say whose share a blocked shard is in, or a failing one at a shared address.
    return stuck.length > 0 || balanced.includes(undefined)
      ? undefined
      : this.#members.imbalance(takers, balanced);
  }

  #settle(router: ShardRouter): Promise<void> {
    const members = this.#members;
    // "Pinned shards count in nobody's share", so one that returns to its pin is a second change.
    if (this.#listed.some(({ pinnedTo }) => pinnedTo !== undefined)) members.changes *= 2;
    const owned = (member: Member): number =>
      members.held.filter((t) => t.member === member).length;
    return members.settle(() => this.#problem(router), owned);
  }

  async run(): Promise<void> {
    const [world, members, shards] = [this.#world, this.#members, this.#shards];
    await shards.create();
    await using router = await shards.router();
    for (const step of this.#program.steps) {
      world.note("step", step);
      if (step.do === "settle") await this.#settle(router);
      else if (step.do === "join") await this.#join(step.options);
      else if ("other" in step) await this.#change(step);
      else if (step.do !== "send") await members.step(step);
      else
        for (const key of KEYS) {
          const route = (step.options.old && this.#routes.get(key)) ?? router.route(key);
          this.#routes.set(key, route);
          this.#send(key, route, step.options.ms ?? 0);
        }
    }
    await this.#settle(router);
    await members.stopAll();
    await this.#settle(router);
    world.check("map-can-be-deleted", (await shards.delete()).ok, () => "it is in use");
    for await (const { name } of world.q.list()) world.check("no-key-is-left", false, () => name);
  }
}

swarmTest("[SHA-15] a shard map keeps its promises whichever features and faults meet", {
  features: FEATURES,
  generate,
  run: (world, program) => new Run(world, program).run(),
});

function isHeld(owned: OwnedShard): boolean {
  try {
    owned.assertHeld();
    return true;
  } catch {
    return false;
  }
}
