/** Runs the members of a group or a shard map, and checks what the guides promise of callbacks. */
import { setMaxListeners } from "node:events";
import type { GroupMemberOptions, OwnedPartition, Work } from "../../../../src/sdk/index.ts";
import type { Process, World } from "../../swarm/world.ts";
import type { MemberOptions, MemberStep } from "./swarm-program.ts";

export type Owned = Pick<OwnedPartition, "token" | "signal" | "assertHeld">;

export interface Member<Options extends MemberOptions = MemberOptions> {
  readonly process: Process;
  readonly options: Options;
  readonly stop: AbortController;
  readonly healed: AbortController;
  done?: Promise<void>;
  stoppedAt?: number;
  /** From then on, its session may have ended. */
  mayLoseAt: number;
  pausedMs: number;
  failures: number;
  /** Its units when all last settled, and its revocations since. */
  owned: number;
  revoked: number;
}

export interface Tenure<O, Options extends MemberOptions> {
  readonly member: Member<Options>;
  readonly owned: O;
  abortedAt?: number;
  /** Set when the callback has ended. */
  threw?: boolean;
  /** How many requests run for a shard. */
  requests: number;
}

const TTL_MS = 10_000;
const DRAIN_MS = 25_000;
/** Far above a session, a restart pause, and several releases and loads in a row. */
const SETTLE_MS = 400_000;

/** True while the callback or one of its requests runs. */
const isRunning = ({ member, threw, requests }: Tenure<Owned, MemberOptions>): boolean =>
  !member.process.isKilled && (threw === undefined || requests > 0);

function isHeld({ assertHeld }: Owned): boolean {
  try {
    assertHeld();
    return true;
  } catch {
    return false;
  }
}

export class Members<O extends Owned, Options extends MemberOptions> {
  /** Oldest first. */
  readonly all: Member<Options>[] = [];
  readonly tenures: Tenure<O, Options>[] = [];
  /** How many changes there were since all last settled. One that may move anything counts as 2. */
  changes = 0;
  readonly #world: World;
  readonly #overlap: (a: O, b: O) => boolean;

  constructor(world: World, overlap: (a: O, b: O) => boolean) {
    [this.#world, this.#overlap] = [world, overlap];
  }

  get active(): Member<Options>[] {
    return this.all.filter(({ process, stop }) => !process.isKilled && !stop.signal.aborted);
  }

  /** The ownerships that have not ended. */
  get held(): Tenure<O, Options>[] {
    return this.tenures.filter((tenure) => isRunning(tenure) && isHeld(tenure.owned));
  }

  /** Starts a member with `work`, and returns when `isListed` finds its process. */
  async join(
    options: Options,
    work: (member: Member<Options>, options: GroupMemberOptions) => Work,
    isListed: (name: string) => Promise<boolean>,
  ): Promise<void> {
    const [world, { weight, zone, drainMs }] = [this.#world, options];
    const member: Member<Options> = {
      ...{ process: await world.start(), options, mayLoseAt: Infinity },
      ...{ stop: new AbortController(), healed: new AbortController() },
      ...{ pausedMs: 0, failures: 0, owned: 0, revoked: 0 },
    };
    setMaxListeners(Infinity, member.healed.signal, member.stop.signal);
    this.all.push(member);
    this.changes++;
    const onError = (error: unknown): void =>
      world.check("only-own-errors", String(error).includes("on purpose"), () => String(error));
    const { signal } = member.stop;
    member.done = work(member, { weight, zone, drainMs, signal, onError }).done;
    const { name } = member.process;
    const isIn = (): Promise<boolean> => isListed(`${name}@`);
    // A join takes several commits, and the measured delay of the machine can hold up each.
    const hasJoined =
      (await world.until(isIn, 10)) || (await world.until(isIn, 10 * world.stallMs));
    world.check("member-joins", hasJoined, () => name);
  }

  /** The callback of every member. `work` runs until the signal aborts, unless `endsEarly`. */
  async call(
    member: Member<Options>,
    owned: O,
    work: (endsEarly: boolean) => Promise<unknown>,
  ): Promise<void> {
    const { process, options, healed } = member;
    const { releaseMs = 0, fails = 0 } = options;
    const tenure = this.#begin(member, owned);
    const endsEarly = !healed.signal.aborted && (fails === "always" || member.failures++ < fails);
    await work(endsEarly);
    if (!endsEarly && releaseMs === "for ever")
      await process.sleep(Infinity, healed.signal).catch(() => {});
    else if (!endsEarly) await process.sleep(releaseMs as number);
    tenure.threw = endsEarly ? options.returns !== true : options.throwsAtEnd === true;
    if (tenure.threw) throw new Error(`on purpose ${"😀".repeat(3_000)}`);
  }

  #begin(member: Member<Options>, owned: O): Tenure<O, Options> {
    const [world, { name }] = [this.#world, member.process];
    world.note(`${name} gets`, owned);
    for (const earlier of this.tenures) {
      if (!this.#overlap(earlier.owned, owned)) continue;
      const what = (): string =>
        `${earlier.member.process.name} had ${JSON.stringify(earlier.owned)}`;
      world.check("tokens-grow", owned.token > earlier.owned.token, what);
      if (!isRunning(earlier)) continue;
      // "A paused process can wake up and write after its partition has moved."
      const hasLost = !isHeld(earlier.owned) && world.now() >= earlier.member.mayLoseAt;
      world.check("one-owner", hasLost, what);
      // "It calls the callback when the earlier call has ended, or after `drainMs`" (group.md).
      const drainedAt = (earlier.abortedAt ?? Infinity) + (member.options.drainMs ?? DRAIN_MS);
      const earlyMs = world.isExact ? 1 : 100 + world.stallMs;
      const mayBegin = earlier.member !== member || world.now() + earlyMs >= drainedAt;
      world.check("one-call-in-a-process", mayBegin, what);
    }
    const tenure: Tenure<O, Options> = { member, owned, requests: 0 };
    this.tenures.push(tenure);
    owned.signal.addEventListener("abort", () => {
      tenure.abortedAt = world.now();
      if (isRunning(tenure)) this.#checkAbort(tenure).catch(() => {});
    });
    return tenure;
  }

  async #checkAbort({ member, owned }: Tenure<O, Options>): Promise<void> {
    const [world, { code }] = [this.#world, owned.signal.reason as { code: string }];
    world.note(`${member.process.name} sees ${code}`, owned);
    if (code === "REVOKED") member.revoked++;
    const causes: Record<string, boolean> = {
      // "When the members change, only the necessary partitions move". `settle` checks how many.
      REVOKED: this.changes > 0,
      // "The `signal` of `work` aborted, or the connection is closing".
      SHUTDOWN: member.stoppedAt !== undefined,
    };
    // "The session ended: the process was paused or cut off".
    const hasCause =
      causes[code] ?? (/^(LOST|EXPIRED)$/.test(code) && world.now() >= member.mayLoseAt);
    // Nothing would run in a process that was really killed.
    world.check("abort-has-cause", hasCause || member.process.isKilled, () => code);
  }

  async step(step: Exclude<MemberStep, { do: "settle" }>): Promise<void> {
    const world = this.#world;
    if (step.do === "advance") return await world.advance(step.ms);
    const among = step.do === "stop" ? this.active : this.all.filter((m) => !m.process.isKilled);
    const member = among[step.which % among.length];
    if (member === undefined) return;
    const { process, options } = member;
    // A pause can be a leave and a join: "The member joins again by itself". Healing can end many moves.
    this.changes += step.do === "pause" || step.do === "heal" ? 2 : 1;
    if (step.do === "heal") return member.healed.abort();
    if (step.do === "pause") {
      // The test cannot see a renewal, so it adds pauses up until the session has had time for one.
      if (world.now() > process.pausedUntil + TTL_MS) member.pausedMs = 0;
      if (process.pause(step.ms)) member.pausedMs += step.ms;
      // "An outage of up to half the TTL interrupts nothing" (shards.md).
      if (member.pausedMs > TTL_MS / 2) member.mayLoseAt = Math.min(member.mayLoseAt, world.now());
      return;
    }
    // A paused process cannot call anything.
    if ((step.do === "kill" && process.kill()) || process.pausedUntil > world.now()) return;
    member.stoppedAt ??= world.now();
    if (step.do === "close") {
      // `q.close()` "waits up to 25 seconds" (shutdown.md), and no longer than `done`.
      const waitMs = Math.min(options.drainMs ?? DRAIN_MS, DRAIN_MS);
      member.mayLoseAt = Math.min(member.mayLoseAt, member.stoppedAt + waitMs);
      void process.close();
    }
    member.stop.abort();
  }

  /** Waits until `problem` finds nothing. `owned` then says how many units a member has. */
  async settle(
    problem: () => Promise<string | undefined>,
    owned: (member: Member<Options>) => number,
  ): Promise<void> {
    const world = this.#world;
    const isPaused = (): boolean => this.all.some((m) => m.process.pausedUntil >= world.now());
    // Whether a paused member has lost its session shows only some time after it has woken.
    if (isPaused())
      await world.until(() => !isPaused(), SETTLE_MS).then(() => world.advance(TTL_MS));
    let found: string | undefined;
    await world.until(async () => (found = await problem()) === undefined, SETTLE_MS);
    world.check("settles", found === undefined, () => String(found));
    // "A callback that ignores its signal keeps its partition", so its move is still to come.
    const isStuck = this.held.some(({ owned }) => owned.signal.aborted);
    for (const member of this.active) {
      const isNeeded = member.revoked <= Math.max(0, member.owned - owned(member));
      const what = (): string => `${member.process.name} had ${member.revoked} revoked`;
      // The test does not see the shares between two changes, which may each need their moves.
      world.check("only-needed-moves", isNeeded || this.changes > 1, what);
      [member.owned, member.revoked] = [owned(member), 0];
    }
    this.changes = isStuck ? 2 : 0;
  }

  /** Describes the first member or zone of `takers` whose share of `owners` is not by weight. */
  imbalance(
    takers: readonly Member[],
    owners: readonly (Member | undefined)[],
  ): string | undefined {
    const weightOf = (some: readonly Member[]): number =>
      some.reduce((sum, { options }) => sum + (options.weight ?? 1), 0);
    const zones = ["x", "y"].map((zone) => takers.filter(({ options }) => options.zone === zone));
    for (const some of [...takers.map((member) => [member]), ...zones]) {
      const count = owners.filter((owner) => owner !== undefined && some.includes(owner)).length;
      if (Math.abs(count - (owners.length * weightOf(some)) / weightOf(takers)) >= 1)
        return `${some.map(({ process }) => process.name).join()} have ${count}`;
    }
    return undefined;
  }

  /** Stops all members. Each `done` must resolve, even if callbacks hang. */
  async stopAll(): Promise<void> {
    const world = this.#world;
    for (const member of this.active) {
      member.stoppedAt ??= world.now();
      member.stop.abort();
    }
    this.changes += 2;
    const living = this.all.filter(({ process }) => !process.isKilled);
    await world.wait("done", Promise.all(living.flatMap(({ done }) => done ?? [])), 45_000);
    for (const { healed } of this.all) healed.abort();
  }
}

export const keepsFailing = ({ options, healed }: Member): boolean =>
  options.fails === "always" && !healed.signal.aborted;

/** True if the callback has been asked to end, and will not. */
export const hangs = ({ member, owned }: Tenure<Owned, MemberOptions>): boolean =>
  owned.signal.aborted && member.options.releaseMs === "for ever" && !member.healed.signal.aborted;
