/** Runs random programs of members, with sessions and with deadlines, against a group. */
import type { GroupLease, GroupMemberOptions, OwnedPartition } from "../../../../src/sdk/index.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { World } from "../../swarm/world.ts";
import { hangs, keepsFailing, type Member, Members } from "./swarm-members.ts";
import {
  drawMember,
  drawSteps,
  MEMBER_FEATURES,
  type MemberOptions,
  type MemberStep,
} from "./swarm-program.ts";

const FEATURES = [...MEMBER_FEATURES, "lease", "other-count"] as const;

type Owned = Omit<OwnedPartition, "group">;

interface Options extends MemberOptions {
  /** Replaces the program's number. */
  readonly partitions?: number | undefined;
  /** Set for a member with a deadline. */
  readonly ttlMs?: number | undefined;
}

interface Program {
  readonly partitions: number;
  readonly options: object;
  readonly steps: readonly (MemberStep | { readonly do: "join"; readonly options: Options })[];
}

function generate(draw: Draw<(typeof FEATURES)[number]>): Program {
  const count = (): number => draw.pick(draw.has("many") ? [8, 13] : [1, 2, 3, 5]);
  const options = (): Options => {
    const [member, partitions] = [drawMember(draw), draw.sometimes("other-count", count)];
    const ttlMs = draw.sometimes("lease", () => draw.pick([12_000, 30_000]));
    // A client of the protocol has its own rules for callbacks. This one's are healthy.
    const { weight, zone } = member;
    return ttlMs === undefined ? { ...member, partitions } : { weight, zone, partitions, ttlMs };
  };
  const join = () => ({ do: "join", options: options() }) as const;
  return { partitions: count(), options: {}, steps: drawSteps(draw, [[undefined, 3, join]]) };
}

class Run {
  readonly #world: World;
  readonly #program: Program;
  readonly #members: Members<Owned, Options>;
  #owners: (Member | undefined)[] = [];
  #partitions = 0;

  constructor(world: World, program: Program) {
    [this.#world, this.#program] = [world, program];
    const overlap = (a: Owned, b: Owned): boolean =>
      a.partition === b.partition || a.partitions !== b.partitions;
    this.#members = new Members(world, overlap);
  }

  #countOf(member: Member<Options> | undefined): number {
    return member === undefined ? 0 : (member.options.partitions ?? this.#program.partitions);
  }

  #call(member: Member<Options>, owned: Owned): Promise<void> {
    return this.#members.call(member, owned, (endsEarly) =>
      member.process.sleep(endsEarly ? 0 : Infinity, owned.signal).catch(() => {}),
    );
  }

  #work(member: Member<Options>, options: GroupMemberOptions): { done: Promise<void> } {
    const { ttlMs } = member.options;
    const onError = (error: unknown): void =>
      this.#world.check("no-error", false, () => String(error));
    // The world keeps a broken promise.
    if (ttlMs !== undefined)
      return {
        done: this.#poll(member, ttlMs)
          .catch(onError)
          .catch(() => {}),
      };
    const group = member.process.q.group("g", { partitions: this.#countOf(member) });
    return group.work((owned) => this.#call(member, owned), options);
  }

  /** Follows the steps of "Without the SDK" in the guide. */
  async #poll(member: Member<Options>, ttlMs: number): Promise<void> {
    const [world, { process, options, stop }] = [this.#world, member];
    const [{ weight, zone }, partitions] = [options, this.#countOf(member)];
    const group = world.q.group("g", { partitions });
    const calls = new Map<string, { stop: AbortController; ended: Promise<void> }>();
    const endCalls = async (code: string, names = [...calls.keys()]): Promise<void> => {
      for (const name of names) calls.get(name)?.stop.abort({ code });
      for (const name of names) await calls.get(name)?.ended;
      for (const name of names) calls.delete(name);
    };
    let lease: GroupLease | undefined;
    let endsAt = 0;
    const assertHeld = (): void => {
      if (world.now() >= endsAt) throw new Error("the lease may have ended");
    };
    while (!stop.signal.aborted) {
      const sentAt = world.now();
      const released = lease?.revoked;
      const extended = lease && (await group.extendLease(lease.id, ttlMs, { released }));
      if (extended?.ok === false) {
        world.check("lease-lasts", world.now() >= endsAt, () => process.name);
        await endCalls("LOST");
        // "Then join again", as the newest member.
        this.#members.all.push(...this.#members.all.splice(this.#members.all.indexOf(member), 1));
      }
      const label = `${process.name}@`;
      lease = extended?.ok ? extended : await group.lease({ ttlMs, weight, zone, label });
      endsAt = sentAt + ttlMs;
      const nameOf = (each: object): string => JSON.stringify(each);
      await endCalls("REVOKED", lease.revoked.map(nameOf));
      for (const each of lease.owned.filter((owned) => !calls.has(nameOf(owned)))) {
        const own = new AbortController();
        const ended = this.#call(member, { ...each, partitions, signal: own.signal, assertHeld });
        calls.set(nameOf(each), { stop: own, ended });
      }
      await process.sleep(!world.isExact ? 200 : 3_000, stop.signal).catch(() => {});
    }
    await endCalls("SHUTDOWN");
    if (lease !== undefined) await group.releaseLease(lease.id);
  }

  /** Compares `explain` with the callbacks that run, and both with the guide. */
  async #problem(): Promise<string | undefined> {
    const { members, partitions, assignment, trouble } = await this.#world.q.group("g").explain();
    const { active, held, all } = this.#members;
    const memberOf = (id: string | undefined): Member<Options> | undefined => {
      const who = members.find((member) => member.id === id)?.who;
      return all.find(({ process }) => who?.startsWith(`${process.name}@`));
    };
    const staying = members.flatMap(({ id, state }) => (state === "leaving" ? [] : [memberOf(id)]));
    if (staying.length !== active.length || active.some((member) => !staying.includes(member)))
      return `the members are ${JSON.stringify(members)}`;
    const stuck = held.filter(hangs);
    if (held.some((tenure) => tenure.owned.signal.aborted && !hangs(tenure))) return "one releases";
    const hasTrouble = stuck.length > 0 || assignment.some(({ state }) => state === "failing");
    if (hasTrouble !== (trouble !== undefined)) return `trouble is ${trouble}`;
    this.#owners = assignment.map(({ owner, next }) => memberOf(next ?? owner));
    if (active.length === 0) return members.length > stuck.length ? "a member is left" : undefined;
    if (partitions !== this.#countOf(active.at(-1))) return `there are ${partitions} partitions`;
    // "When they have released the last one, the members with the new number claim theirs."
    if (stuck.some(({ owned }) => owned.partitions !== partitions))
      return held.length === stuck.length ? undefined : "two numbers are in use";
    for (const { partition, state, owner, token } of assignment) {
      const tenure = held.find(({ owned }) => owned.partition === partition);
      const member = memberOf(owner);
      const isTrue =
        member !== undefined && keepsFailing(member)
          ? state === "failing"
          : tenure?.member === member &&
            tenure?.owned.token === token &&
            state === (tenure?.owned.signal.aborted ? "stuck" : "owned");
      if (!isTrue) return `partition ${partition} is ${state}`;
    }
    const takers = active.filter((member) => this.#countOf(member) === partitions);
    return this.#members.imbalance(takers, this.#owners);
  }

  #settle(): Promise<void> {
    const partitions = this.#countOf(this.#members.active.at(-1));
    // "Members with another number release all their partitions."
    if (partitions !== this.#partitions) this.#members.changes += 2;
    this.#partitions = partitions;
    const owned = (member: Member): number => this.#owners.filter((m) => m === member).length;
    return this.#members.settle(() => this.#problem(), owned);
  }

  async run(): Promise<void> {
    const [world, members] = [this.#world, this.#members];
    const isListed = async (name: string): Promise<boolean> =>
      (await world.q.group("g").explain()).members.some(({ who }) => who.startsWith(name));
    for (const step of this.#program.steps) {
      world.note("step", step);
      if (step.do === "settle") await this.#settle();
      else if (step.do !== "join") await members.step(step);
      else await members.join(step.options, (...all) => this.#work(...all), isListed);
    }
    await this.#settle();
    await members.stopAll();
    await this.#settle();
    for await (const { name } of world.q.list()) world.check("no-key-is-left", false, () => name);
  }
}

swarmTest("[GRP-22] a group keeps its promises whichever features and faults meet", {
  features: FEATURES,
  generate,
  run: (world, program) => new Run(world, program).run(),
});
