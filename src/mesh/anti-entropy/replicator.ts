/**
 * Keeps one set of keys equal on all members. It sends each local change straight to every member,
 * and repairs what was lost by anti-entropy with a random member.
 *
 * Invariants:
 * - I1 A change leaves at once, or within `GAP_MS` together with the changes that follow it.
 * - I2 Nothing is queued for a member that does not answer. It is marked, and repaired later.
 * - I3 At most one repair runs with each member, and at most `REPAIRS_MAX` run in the background.
 * - I4 A member that neither uses the set nor has any of its keys sends nothing.
 *
 * Source: Demers et al., "Epidemic Algorithms for Replicated Database Maintenance" (1987): direct
 * mail, backed up by push-pull anti-entropy.
 */
import { fail } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { sleep, type Cancel } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import type { Refused } from "../../mechanisms/kit/object.ts";
import type { Peers } from "../peers.ts";
import type { Entry } from "./messages.ts";
import { give, reconcile, requestsToGive, serveReconcile, type Reconcilable } from "./reconcile.ts";

const HAND_OVER_TRIES = 4;
const HAND_OVER_PAUSE_MS = 250;
export interface ReplicatedKeys extends Reconcilable {
  /** Returns the local changes since the last call, for `merge` on the other members. */
  takeChanges(): Entry[];
  /** Reports whether the set can take changes from this member now. */
  accepts(from: string): boolean;
}

export interface SyncOptions {
  /** How long to keep trying. Default: 10,000. */
  readonly waitMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** `members` counts the other members that were compared. `missing` names those that were not. */
export type Synced =
  | { readonly ok: true; readonly members: number }
  | (Refused<"timeout"> & { readonly missing: readonly string[] });

const GAP_MS = 20;
const UNANSWERED_MAX = 8;
const REPAIRS_MAX = 4;
const HEAD_START_MS = 5_000;
/** The pause between two repairs grows while the members are equal. */
const REPAIR_PAUSE = { minMs: 1_000, maxMs: 8_000 };

export class Replicator {
  readonly #peers: Peers;
  readonly #service: string;
  readonly #keys: ReplicatedKeys;
  readonly #pauses: Backoff;
  /** The members that may have missed a change, the one that has waited longest first. */
  readonly #behind = new Set<string>();
  readonly #unanswered = new Map<string, number>();
  readonly #repairs = new Map<string, { done: Promise<boolean>; next?: Promise<boolean> }>();
  #timer: { readonly atMs: number; readonly cancel: Cancel } | undefined;
  #isSendPlanned = false;
  #isLeaving = false;
  #sentAtMs = -Infinity;

  constructor(peers: Peers, service: string, keys: ReplicatedKeys) {
    this.#peers = peers;
    this.#service = service;
    this.#keys = keys;
    this.#pauses = new Backoff({ clock: peers.clock, entropy: peers.random }, REPAIR_PAUSE);
    serveReconcile(peers, service, (_, from) => (keys.accepts(from) ? keys : undefined));
    peers.onView(() => this.#hurry());
    peers.beforeLeave(() => this.#handOver());
    onAbort(peers.signal, () => this.#timer?.cancel());
  }

  /** Starts the repairs. Call it when the set is first used, or gets its first key. */
  start(): void {
    if (this.#timer === undefined) this.#planRepair(0);
  }

  /** Plans to send what `takeChanges` returns. */
  changed(): void {
    if (this.#isSendPlanned) return;
    this.#isSendPlanned = true;
    const { clock } = this.#peers;
    const waitMs = this.#sentAtMs + GAP_MS - clock.monotonicMs();
    if (waitMs > 0) clock.after(waitMs, () => void this.#send());
    else clock.soon(() => void this.#send());
  }

  /** Repairs with each member of the view, and runs `also` until it returns true. */
  async sync(
    object: string,
    options: SyncOptions = {},
    also: ReadonlyMap<string, () => Promise<boolean>> = new Map(),
  ): Promise<Synced> {
    requireKnownOptions(object, options, { waitMs: true, signal: true });
    const { waitMs = 10_000, signal } = options;
    const { clock, random: entropy } = this.#peers;
    this.#requireGoing(object, signal);
    const ended = new AbortController();
    const missing = new Set([...this.#others(), ...also.keys()]);
    let members = 0;
    const persist = async (name: string, attempt: () => Promise<boolean>): Promise<void> => {
      const backoff = new Backoff({ clock, entropy });
      while (!ended.signal.aborted && !(await attempt())) await backoff.pause(ended.signal);
      missing.delete(name);
    };
    const compare = async (name: string): Promise<boolean> => {
      if (!this.#others().includes(name)) return true;
      const isEqual = await this.#repair(name);
      if (isEqual) members++;
      return isEqual;
    };
    const compareAll = async (): Promise<void> => {
      const [first, ...rest] = this.#shuffledOthers();
      if (first === undefined) return;
      // One member gets a head start, so that a new member does not fetch every key from each.
      const leading = persist(first, () => compare(first));
      await Promise.race([
        leading,
        sleep(clock, Math.min(waitMs / 2, HEAD_START_MS), ended.signal),
      ]);
      await Promise.all([leading, ...rest.map((name) => persist(name, () => compare(name)))]);
    };

    const stops: Cancel[] = [];
    await new Promise<unknown>((resolve) => {
      const end = (): void => resolve(undefined);
      stops.push(onAbort(signal, end), onAbort(this.#peers.signal, end));
      if (waitMs !== Infinity) stops.push(clock.after(waitMs, end));
      void Promise.all([compareAll(), ...[...also].map((each) => persist(...each))]).then(end);
    });
    const names = [...missing];
    for (const stop of stops) stop();
    ended.abort();
    this.#requireGoing(object, signal);
    if (names.length === 0) return { ok: true, members };
    const why = `${object} was not compared with ${names.join(", ")} within ${waitMs} ms`;
    return { ok: false, reason: "timeout", why, missing: names };
  }

  /** Throws CLOSED if this member is leaving, because a change could no longer be handed over. */
  requireMember(object: string): void {
    if (!this.#isLeaving && !this.#peers.signal.aborted) return;
    const what = `this member has left the mesh ${this.#peers.mesh}`;
    throw fail("CLOSED", { object, what, remedy: "Join again with mesh()." });
  }

  #requireGoing(object: string, signal: AbortSignal | undefined): void {
    this.requireMember(object);
    if (signal?.aborted !== true) return;
    const remedy = "Replication goes on in the background.";
    throw fail("ABORTED", { object, what: "sync() was aborted", remedy }, signal.reason);
  }

  async #send(): Promise<void> {
    this.#isSendPlanned = false;
    this.#sentAtMs = this.#peers.clock.monotonicMs();
    const requests = requestsToGive(this.#keys.takeChanges());
    if (requests.length === 0 || this.#peers.signal.aborted) return;
    await Promise.all(this.#others().map((name) => this.#sendTo(name, requests)));
  }

  async #sendTo(name: string, requests: readonly Uint8Array[]): Promise<void> {
    const count = (change: number): number => {
      const unanswered = (this.#unanswered.get(name) ?? 0) + change;
      if (unanswered === 0) this.#unanswered.delete(name);
      else this.#unanswered.set(name, unanswered);
      return unanswered;
    };
    const hasRoom = count(1) <= UNANSWERED_MAX;
    const hasArrived = hasRoom && (await give(this.#peers, name, this.#service, requests));
    count(-1);
    if (hasArrived) return;
    this.#behind.add(name);
    this.#hurry();
  }

  /** Brings the next repair forward, if there are repairs. */
  #hurry(): void {
    this.#pauses.reset();
    const latestMs = this.#peers.clock.monotonicMs() + REPAIR_PAUSE.minMs;
    if ((this.#timer?.atMs ?? 0) > latestMs) this.#planRepair(this.#pauses.nextMs());
  }

  #planRepair(delayMs: number): void {
    const { clock, signal } = this.#peers;
    this.#timer?.cancel();
    if (signal.aborted) return;
    const cancel = clock.after(delayMs, () => this.#repairSome(), { idle: true });
    this.#timer = { atMs: clock.monotonicMs() + delayMs, cancel };
  }

  #repairSome(): void {
    const others = this.#shuffledOthers();
    for (const name of this.#behind) if (!others.includes(name)) this.#behind.delete(name);
    const isFree = (name: string): boolean => !this.#repairs.has(name);
    // The random member goes first, so that members that cannot be reached do not displace it.
    const chosen = new Set([...others.filter(isFree).slice(0, 1), ...this.#behind]);
    for (const name of chosen)
      if (isFree(name) && this.#repairs.size < REPAIRS_MAX) void this.#repair(name);
    this.#planRepair(this.#pauses.nextMs());
  }

  /** Reports whether a repair that began after this call has succeeded. */
  #repair(name: string): Promise<boolean> {
    const running = this.#repairs.get(name);
    if (running !== undefined)
      return (running.next ??= running.done.then(() => this.#repair(name)));
    const wasBehind = this.#behind.delete(name);
    const done = reconcile(this.#peers, name, this.#service, this.#keys)
      .then(({ fetched, sent, skipped }) => {
        if (fetched + sent > skipped) this.#hurry();
        return skipped === 0;
      })
      .catch(() => {
        if (wasBehind) this.#behind.add(name);
        return false;
      })
      .finally(() => this.#repairs.delete(name));
    this.#repairs.set(name, { done });
    return done;
  }

  /** Sends the last changes to all members, and everything else to the first of three that answers. */
  async #handOver(): Promise<void> {
    this.#isLeaving = true;
    if (this.#timer === undefined) return;
    const sending = this.#send();
    const heirs = this.#shuffledOthers().slice(0, 3);
    const isHandedOver = async (name: string): Promise<void> => {
      // An entry is skipped while a transfer of it is under way, or for good if it is refused.
      for (let tries = 0; tries < HAND_OVER_TRIES; tries++) {
        if ((await reconcile(this.#peers, name, this.#service, this.#keys)).skipped === 0) return;
        await sleep(this.#peers.clock, HAND_OVER_PAUSE_MS, this.#peers.signal);
      }
    };
    await Promise.allSettled([sending, Promise.any(heirs.map(isHandedOver))]);
  }

  #others(): string[] {
    const names = this.#peers.view().members.map(({ name }) => name);
    return names.filter((name) => name !== this.#peers.me.name);
  }

  #shuffledOthers(): string[] {
    const drawn = this.#others().map((name) => ({ name, lot: this.#peers.random.u32() }));
    return drawn.toSorted((a, b) => a.lot - b.lot).map(({ name }) => name);
  }
}
