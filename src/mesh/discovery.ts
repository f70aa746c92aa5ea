/**
 * Finds the addresses of other members, in the seeds, in DNS and in a registry. The state machine
 * keeps trying each address at which it knows no member.
 *
 * Invariants:
 * - I1 The search never ends. So two groups that started apart become one.
 * - I2 A source that fails keeps its last addresses, and delays no other source.
 * - I3 A member registers before it reads the registry. Of two that start together, at least one
 *   therefore sees the other.
 */
import { must } from "../base/assert.ts";
import { Backoff } from "../base/ports/backoff.ts";
import { sleep } from "../base/ports/clock.ts";
import { isLoopback } from "../base/ports/network.ts";
import { errorText } from "../mechanisms/kit/values/error-text.ts";
import type { Refused } from "../mechanisms/kit/object/object.ts";
import type { LocalMember } from "./local-member.ts";
import { formatHostPort, parseHostPort } from "./transport.ts";

/** How long `mesh()` waits for another member. */
const FIRST_WAIT_MS = 3_000;
const WHILE_ALONE = { minMs: 500, maxMs: 5_000 };
const REFRESH_MS = 30_000;
const PROBLEMS_SHOWN = 5;

/** What a mesh uses of the handle that `q.registry(name)` returns. */
export interface MeshRegistry {
  readonly name: string;
  join(options: { readonly address: string }): Promise<{ leave(): Promise<void> }>;
  view(): Promise<{ readonly members: readonly { readonly address: string }[] }>;
}

/** Whether a member knows any other. `why` names each seed that failed, with the cause. */
export type MeshJoined = { readonly ok: true } | Refused<"no-seeds" | "nobody-answered">;

export interface DiscoveryOptions {
  readonly seeds: readonly string[];
  readonly registry: MeshRegistry | undefined;
  readonly isLoopbackOnly: boolean;
}

interface Source {
  readonly name: string;
  readonly find: () => Promise<readonly string[]>;
  addresses: readonly string[];
  problem: string | undefined;
  logged?: string | undefined;
}

export class Discovery {
  readonly #member: LocalMember;
  readonly #sources: readonly Source[];
  readonly #isLoopbackOnly: boolean;
  readonly #stopping = new AbortController();
  /** The addresses that the state machine has. */
  #given = "";

  constructor(member: LocalMember, { seeds, registry, isLoopbackOnly }: DiscoveryOptions) {
    this.#member = member;
    this.#isLoopbackOnly = isLoopbackOnly;
    const finders = seeds.map((seed) => ({ name: seed, find: () => this.#resolve(seed) }));
    if (registry !== undefined)
      finders.push({ name: `registry ${registry.name}`, find: this.#finderIn(registry) });
    this.#sources = finders.map((each) => ({
      ...each,
      addresses: [],
      problem: "has not answered",
    }));
    member.beforeLeave(async () => this.#stopping.abort());
    member.signal.addEventListener("abort", () => this.#stopping.abort());
  }

  /** Starts the search. Resolves when another member is known, all seeds have failed, or time is up. */
  async start(): Promise<void> {
    const member = this.#member;
    const found = new Promise<void>((resolve) => {
      const stop = member.onView(() => {
        if (member.view().members.length === 1) return;
        stop();
        resolve();
      });
    });
    const allFailed = this.#search().then(() =>
      Promise.all(
        this.#addresses().flatMap((each) => member.connections.gossipTo(each)?.ended ?? []),
      ),
    );
    await member.atMost(FIRST_WAIT_MS, [Promise.race([found, allFailed])]);
    const { joined } = this;
    if (joined.ok || joined.reason === "no-seeds") return;
    member.warn(joined.why);
    void found.then(() => member.warn("is no longer alone"));
  }

  get joined(): MeshJoined {
    if (this.#member.view().members.length > 1) return { ok: true };
    const problems = this.#sources.flatMap(({ name, problem }) =>
      problem ? `${name} ${problem}` : [],
    );
    for (const address of this.#addresses())
      problems.push(`${address} ${this.#problemAt(address)}`);
    if (problems.length === 0)
      return { ok: false, reason: "no-seeds", why: "is alone, and knows of no other address" };
    const why = `is alone, and keeps trying: ${problems.slice(0, PROBLEMS_SHOWN).join("; ")}`;
    return { ok: false, reason: "nobody-answered", why };
  }

  #problemAt(address: string): string {
    const { connections, me } = this.#member;
    // A member answers over a connection of its own, to the advertised address.
    const isReached = connections.gossipTo(address)?.channel?.isOpen === true;
    const silent = isReached
      ? `was reached, but has not answered to this member's address ${me.address}`
      : "has not answered";
    return connections.problemAt(address) ?? silent;
  }

  #addresses(): string[] {
    const all = new Set(this.#sources.flatMap(({ addresses }) => addresses));
    return [...all].filter((address) => address !== this.#member.me.address).sort();
  }

  /** Starts one loop for each source. Resolves after the first round of all. */
  async #search(): Promise<void> {
    const member = this.#member;
    const { signal } = this.#stopping;
    const repeat = async (source: Source): Promise<void> => {
      const backoff = new Backoff({ clock: member.clock, entropy: member.random }, WHILE_ALONE);
      const isSettled = (): boolean =>
        member.view().members.length > 1 && source.problem === undefined;
      for (;;) {
        let pauses = isSettled() ? REFRESH_MS / WHILE_ALONE.maxMs : 0;
        if (pauses === 0) await backoff.pause(signal);
        while (pauses-- > 0 && isSettled()) await sleep(member.clock, WHILE_ALONE.maxMs, signal);
        if (signal.aborted) return;
        await this.#refresh(source);
      }
    };
    const first = async (source: Source): Promise<void> => {
      await this.#refresh(source);
      void repeat(source);
    };
    await Promise.all(this.#sources.map(first));
  }

  async #refresh(source: Source): Promise<void> {
    const member = this.#member;
    try {
      const found = (await source.find()).filter((each) => parseHostPort(each) !== undefined);
      const isAllowed = (address: string): boolean =>
        !this.#isLoopbackOnly || isLoopback(must(parseHostPort(address), "it was checked").host);
      source.addresses = found.filter(isAllowed);
      source.problem = found.every(isAllowed)
        ? undefined
        : "is on another machine, which needs keys";
    } catch (error) {
      source.problem = `failed: ${errorText(error)}`;
    }
    // A member that is alone has logged all its problems at the start.
    if (source.problem !== source.logged && this.joined.ok && !this.#stopping.signal.aborted) {
      source.logged = source.problem;
      if (source.problem !== undefined) member.warn(`${source.name} ${source.problem}`);
    }
    const addresses = this.#addresses();
    if (addresses.join() === this.#given || this.#stopping.signal.aborted) return;
    this.#given = addresses.join();
    member.command((nowMs) => member.swim.join(nowMs, addresses));
  }

  async #resolve(seed: string): Promise<readonly string[]> {
    const { host: name, port } = must(parseHostPort(seed), "seeds were checked");
    const hosts = await this.#member.endpoint.resolve(name);
    return hosts.map((host) => formatHostPort({ host, port }));
  }

  #finderIn(registry: MeshRegistry): Source["find"] {
    let registration: ReturnType<MeshRegistry["join"]> | undefined;
    let left: Promise<void> | undefined;
    const leave = async (): Promise<void> =>
      await (left ??= registration?.then((own) => own.leave()).catch(() => {}));
    this.#member.beforeLeave(leave);
    this.#member.signal.addEventListener("abort", () => void leave());
    return async () => {
      try {
        await (registration ??= registry.join({ address: this.#member.me.address }));
      } catch (error) {
        registration = undefined;
        throw error;
      }
      return (await registry.view()).members.map(({ address }) => address);
    };
  }
}
