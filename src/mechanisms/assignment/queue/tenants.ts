/**
 * The tenants of a queue within a transaction: their counts, their caps, and the tenant queue, which
 * decides whose jobs are claimed next. Jobs without a tenant share the tenant "". It takes turns
 * too, but has no index, counts or caps.
 *
 * Invariants:
 * - I1 A tenant is in the tenant queue if and only if it has ready jobs and is not held.
 * - I2 A tenant with ready jobs is held while it is paused, at its concurrency or out of rate. After
 *   a change of policy, `review` restores this. A claim checks the caps itself.
 * - I3 A tenant's counts are those of its index. They are kept without caps too, so that a new cap
 *   finds them right.
 * - I4 The other keys of a tenant follow from its record. An idle tenant has none.
 *
 * Source: start-time fair queueing (Goyal, Vin, Cheng 1996).
 */
import { rememberLast } from "../../../base/remember-last.ts";
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { readJson } from "../../kit/records/record.ts";
import type { Jobs } from "./jobs.ts";
import { chargeRate, rateAllowsAt, refundRate } from "./key-slots.ts";
import { keys, ranges, RESERVED, STATE_LETTERS, WAITING_LETTERS } from "./layout.ts";
import { type Limits, limitsSchema, type QueuePolicy, rateOf } from "./policy.ts";

/**
 * The tenant with the lowest ticket number is served next. Serving one job adds
 * `TICKETS_PER_JOB / weight` to the tenant's ticket number.
 */
const TICKETS_PER_JOB = 1_000_000;
/**
 * Tickets start again only when the tenant queue is empty. At the lowest weight, these digits last
 * for 17 trillion jobs of one tenant. Tickets above 2 ** 53 are rounded, which keeps their order.
 */
const TICKET_DIGITS = 13;
const TICKET_KEPT_MAX = 36 ** (TICKET_DIGITS - 1);
/** The index of the largest tenants has this many ranks for each doubling of a tenant's size. */
const SIZES_PER_DOUBLING = 4;
/** The index orders tenants only roughly, so this many of its entries are compared. */
export const LARGEST_AMONG = 32;
const REVIEW_PAGE = 16;

const FIELDS = ["hasReady", "ticket", "weight", "isHeld", "isPaused", "checkAt"] as const;
const COUNTS = ["waiting", "running", "reserved"] as const;
const STORED = [...FIELDS, ...COUNTS];

/** The values of `isPaused`. */
export const PAUSED_BY = { nobody: 0, operator: 1, snooze: 2 } as const;

/**
 * The other flags are 0 or 1. `checkAt` is when the rate allows a start again, or when its state
 * expires. `own` replaces the limits of the policy, and is stored as JSON after a semicolon.
 */
export type Tenant = Record<(typeof STORED)[number], number> & {
  rate: readonly number[];
  own: Limits | undefined;
};

/** Decodes a tenant's record. A damaged number counts as 0. */
export function tenantOf(value = ""): Tenant {
  const [numbers = "", json] = value.split(";", 2);
  const endAt = (at: number): number => (STORED[at] === "ticket" ? 36 ** TICKET_DIGITS : 2 ** 53);
  const all = numbers
    .split(" ", 256)
    .map((each, at) => (+each > 0 && +each < endAt(at) ? +each : 0));
  const own = json === undefined ? undefined : readJson(json as Bytes, limitsSchema);
  const tenant = { rate: all.slice(STORED.length) as Tenant["rate"], own } as Tenant;
  STORED.forEach((field, at) => (tenant[field] = all[at] ?? 0));
  return tenant;
}

const readTenant = rememberLast<string, Tenant>(tenantOf);

interface NextTenant {
  readonly tenant: string;
  /** Its place in the tenant queue. */
  readonly position: string;
  /** How many jobs it may start before another tenant's turn. */
  readonly turns: number;
  /** Returns its ticket after it has started `served` jobs. */
  readonly ticketAfter: (served: number) => number;
}

export class Tenants {
  readonly #jobs: Jobs;
  /** Caches of tenant records and job states. Repeated reads would count against the read limit. */
  readonly #records = new Map<string, Tenant>();
  readonly #letters = new Map<string, string>();

  constructor(jobs: Jobs) {
    this.#jobs = jobs;
  }

  get(name: string): Readonly<Tenant> {
    const tenant =
      this.#records.get(name) ?? readTenant(this.#jobs.get(keys.usage(name))?.value ?? "");
    this.#records.set(name, tenant);
    return tenant;
  }

  /** Records the letter of a job's new state, or "" if it is gone. `from` saves a read of the old one. */
  track(name: string | undefined, job: string, to: string, from?: string): void {
    if (!name) return;
    const [jobs, key] = [this.#jobs, ranges.ofTenant(name) + job];
    const old = from ?? this.#letters.get(job) ?? jobs.get(key)?.value ?? "";
    this.#letters.set(job, to);
    if (to === old) return;
    if (to === "") jobs.delete(key);
    else jobs.put(key, to);
    const next = { ...this.get(name) };
    for (const count of countsOf(old)) next[count] = Math.max(0, next[count] - 1);
    for (const count of countsOf(to)) next[count]++;
    this.update(name, next);
  }

  /**
   * Notes that a tenant has a ready job.
   *
   * A tenant whose other jobs are parked leaves the queue at each start, although it is not idle.
   * `ticket` is the one that it had then, or 0. A job without a `weight` keeps that of the ready ones.
   */
  addReady(name: string, weight: number | undefined, ticket: number): void {
    const before = this.get(name);
    if (!before.hasReady) this.update(name, { hasReady: 1, weight: weight ?? 1, ticket });
    else if (weight && weight !== before.weight) this.update(name, { weight });
  }

  /** Returns the tenant to serve. With `after`, returns the first one behind that position. */
  next(after?: string): NextTenant | undefined {
    const [first, second] = this.#front(2, after);
    if (first === undefined) return undefined;
    const { position, tenant, ticket, weight } = first;
    const key = ranges.tenants + position;
    if (!keysOf(tenant, this.get(tenant)).has(key)) {
      // The entry or the record is damaged. Nothing else would remove the entry.
      this.#jobs.delete(key);
      this.update(tenant, { hasReady: 0 });
    }
    const ahead = Math.max(0, (second?.ticket ?? Infinity) - ticket);
    const turns = Math.floor(ahead / ticketsFor(1, weight)) + 1;
    return {
      tenant,
      position,
      turns,
      ticketAfter: (served) => ticket + ticketsFor(served, weight),
    };
  }

  /**
   * Moves a tenant back in the tenant queue after `served` of its jobs were taken. Removes the
   * tenant if it has no ready jobs left.
   */
  requeue(name: string, served: number): void {
    const { ticket, weight, isHeld } = this.get(name);
    const hasReady = this.#jobs.scan(ranges.ready(name), 1).length;
    // The only tenant keeps its position, which saves the writes.
    const moves = hasReady && served > 0 && (isHeld || this.#front(2).length > 1);
    this.update(name, { hasReady, ticket: ticket + (moves ? ticketsFor(served, weight) : 0) });
  }

  mayStart(name: string): boolean {
    return name === "" || this.#startsAt(this.get(name)) <= this.#jobs.tx.now;
  }

  /** Counts a start against the tenant's rate. With `claimedAt`, takes back the start at that time. */
  charge(name: string | undefined, claimedAt?: number): void {
    const rate = name ? this.#rateOf(this.get(name)) : undefined;
    if (!name || rate === undefined) return;
    const given = [this.get(name).rate, this.#jobs.tx.now, rate] as const;
    const state = claimedAt === undefined ? chargeRate(...given) : refundRate(...given, claimedAt);
    if (typeof state !== "number") this.update(name, { rate: state });
  }

  /** Applies the policy to a page of the tenants after `last`. Returns the last one that it reached. */
  review(last: string): string {
    for (const { rest, value } of this.#jobs.scan(keys.usage(""), REVIEW_PAGE, undefined, last)) {
      if (this.#jobs.isPageFull) break;
      this.#records.set(rest, tenantOf(value));
      this.update((last = rest));
    }
    return last;
  }

  /** Changes a tenant, and holds or releases it. */
  update(name: string, changes?: Partial<Tenant>): void {
    const [jobs, { now }, before] = [this.#jobs, this.#jobs.tx, this.get(name)];
    const next = { ...before, ...changes };
    const [startsAt, [expiresAt = 0]] = [
      name && next.hasReady ? this.#startsAt(next) : 0,
      next.rate,
    ];
    next.isHeld = Number(startsAt > now);
    const checkAt = next.hasReady + next.waiting + next.running > 0 ? startsAt : expiresAt;
    next.checkAt = checkAt > now && checkAt < Infinity ? checkAt : 0;
    if (next.checkAt && next.checkAt !== before.checkAt) jobs.scheduleRipen("rate", checkAt);
    const isFirst = isQueued(next) && !isQueued(before) && this.#join(next);
    const [old, wanted] = [keysOf(name, before), keysOf(name, next)];
    for (const key of old.keys()) if (!wanted.has(key)) jobs.delete(key);
    for (const [key, value] of wanted) if (old.get(key) !== value) jobs.put(key, value);
    this.#records.set(name, next);
    if (isFirst && !jobs.isInTurn) jobs.idle.wake();
  }

  /** Returns when a tenant may start a job. Infinity means that time alone changes nothing. */
  #startsAt(tenant: Tenant): number {
    const { isPaused, running, reserved, own } = tenant;
    const concurrency = own?.concurrency ?? this.#jobs.policy.tenantConcurrency ?? Infinity;
    if (isPaused || running + reserved >= concurrency) return Infinity;
    const rate = this.#rateOf(tenant);
    return rate ? rateAllowsAt(tenant.rate, this.#jobs.tx.now, rate, 1 + reserved) : 0;
  }

  #rateOf({ own }: Tenant): QueuePolicy["rate"] {
    return rateOf(own?.rate) ?? this.#jobs.policy.tenantRate;
  }

  /** Gives a tenant the ticket with which it joins the tenant queue. Returns true if that is empty. */
  #join(tenant: Tenant): boolean {
    const [[first], kept] = [this.#front(1), Math.round(tenant.ticket)];
    // An idle tenant joins as if it had just been served, so that it gains nothing by coming back.
    const asIdle = (first?.ticket ?? 0) + ticketsFor(1, tenant.weight);
    tenant.ticket = kept > 0 && kept < TICKET_KEPT_MAX ? kept : asIdle;
    if (first === undefined) return true;
    // Other tickets have grown meanwhile. Raise a stale ticket, so the tenant gains no extra turns.
    const earliest = first.ticket - ticketsFor(1, first.weight);
    tenant.ticket = Math.min(asIdle, Math.max(earliest, tenant.ticket));
    return false;
  }

  #front(limit: number, after?: string) {
    return this.#jobs.scan(ranges.tenants, limit, undefined, after).map(({ rest, value }) => ({
      position: rest,
      tenant: rest.slice(TICKET_DIGITS + 1),
      ticket: Number.parseInt(rest.slice(0, TICKET_DIGITS), 36) || 0,
      weight: Number(value),
    }));
  }
}

/** Returns the keys and values of a tenant, apart from the index of its jobs. */
function keysOf(name: string, tenant: Tenant): ReadonlyMap<string, string> {
  const { hasReady, ticket, weight, isPaused, checkAt, waiting, running, rate, own } = tenant;
  const [all, size] = [new Map<string, string>(), waiting + running];
  if (hasReady + size + isPaused + checkAt === 0 && own === undefined) return all;
  const numbers = [...STORED.map((field) => tenant[field]), ...rate].join(" ");
  const json = own && utf8(JSON.stringify(own));
  all.set(keys.usage(name), json === undefined ? numbers : `${numbers};${json}`);
  if (json !== undefined) all.set(ranges.overridden + name, json);
  if (isQueued(tenant))
    all.set(keys.tenant(ticket.toString(36).padStart(TICKET_DIGITS, "0"), name), String(weight));
  if (size > 0)
    all.set(
      `${ranges.largest}${999 - Math.floor(SIZES_PER_DOUBLING * Math.log2(size))}/${name}`,
      "",
    );
  if (checkAt) all.set(keys.timed("tenant", checkAt, name), "");
  if (isPaused && isPaused !== PAUSED_BY.snooze)
    all.set(keys.pausedTenant(name, Boolean(hasReady)), "");
  if (isPaused && running) all.set(ranges.pausing + name, "");
  return all;
}

function isQueued({ hasReady, isHeld }: Tenant): boolean {
  return hasReady > 0 && !isHeld;
}

function countsOf(letter: string): readonly (typeof COUNTS)[number][] {
  if (letter === RESERVED) return ["waiting", "reserved"];
  if (letter === STATE_LETTERS.running) return ["running"];
  return WAITING_LETTERS.includes(letter) ? ["waiting"] : [];
}

function ticketsFor(jobs: number, weight: number): number {
  return Math.max(1, Math.round((jobs * TICKETS_PER_JOB) / (weight >= 0.1 ? weight : 1)));
}
