/**
 * The tenant queue, which decides whose jobs are claimed next.
 *
 * Invariant: a tenant is in the tenant queue if and only if it has ready jobs.
 *
 * Source: start-time fair queueing (Goyal, Vin, Cheng 1996).
 */
import type { Entry, Jobs } from "./jobs.ts";
import { keys, ranges } from "./layout.ts";

/**
 * The tenant with the lowest ticket number is served next. Serving one job adds
 * `TICKETS_PER_JOB / weight` to the tenant's ticket number.
 */
const TICKETS_PER_JOB = 1_000_000;
const TICKET_DIGITS = 10;
const TICKET_KEPT_MAX = 36 ** (TICKET_DIGITS - 1);

/**
 * Adds a tenant to the tenant queue unless it is there. Returns true if that queue was empty.
 *
 * A tenant whose other jobs are parked leaves the queue at each start, although it is not idle.
 * `kept` is the ticket that it had then, or 0.
 */
export function addTenant(
  jobs: Jobs,
  tenant: string,
  weight: number | undefined,
  kept: number,
): boolean {
  if (jobs.get(keys.ticket(tenant)) !== undefined) return false;
  const [first] = jobs.scan(ranges.tenants, 1);
  // An idle tenant joins as if it had just been served, so that it gains nothing by coming back.
  const asIdle = (first === undefined ? 0 : ticketOf(first)) + ticketsFor(1, weight);
  let ticket = kept > 0 && kept < TICKET_KEPT_MAX ? Math.round(kept) : asIdle;
  if (first !== undefined) {
    // The others have moved on meanwhile. The first is at most one job ahead of the last one served.
    const earliest = ticketOf(first) - ticketsFor(1, Number(first.value));
    ticket = Math.min(asIdle, ticket < earliest ? earliest : ticket);
  }
  enqueueTenant(jobs, tenant, ticket, weight);
  return first === undefined;
}

interface NextTenant {
  readonly tenant: string;
  /** How many jobs it may start before another tenant's turn. */
  readonly turns: number;
  /** Returns its ticket after it has started `served` jobs. */
  readonly ticketAfter: (served: number) => number;
}

/** Returns the next tenant to serve. */
export function nextTenant(jobs: Jobs): NextTenant | undefined {
  const [first, second] = jobs.scan(ranges.tenants, 2);
  if (first === undefined) return undefined;
  const tenant = first.rest.slice(TICKET_DIGITS + 1);
  const ticketAfter = (served: number): number =>
    ticketOf(first) + ticketsFor(served, Number(first.value)) || 0;
  if (second === undefined) return { tenant, turns: Infinity, ticketAfter };
  const ahead = ticketOf(second) - ticketOf(first);
  const turns = Math.floor(ahead / ticketsFor(1, Number(first.value))) + 1;
  // A damaged ticket or weight gives NaN or a negative number.
  return { tenant, turns: turns >= 1 ? turns : 1, ticketAfter };
}

/**
 * Moves a tenant back in the tenant queue after `served` of its jobs were taken. Removes the
 * tenant if it has no ready jobs left.
 */
export function requeueTenant(jobs: Jobs, tenant: string, served: number): void {
  const ticket = jobs.get(keys.ticket(tenant))?.value;
  if (ticket === undefined) return;
  const weight = Number(jobs.get(keys.tenant(ticket, tenant))?.value ?? 1);
  const isEmpty = jobs.scan(ranges.ready(tenant), 1).length === 0;
  // The tenant keeps its position if none of its jobs were taken, or if it is the only tenant.
  if (!isEmpty && (served === 0 || jobs.scan(ranges.tenants, 2).length === 1)) return;
  jobs.delete(keys.tenant(ticket, tenant));
  jobs.delete(keys.ticket(tenant));
  if (!isEmpty)
    enqueueTenant(jobs, tenant, Number.parseInt(ticket, 36) + ticketsFor(served, weight), weight);
}

function enqueueTenant(jobs: Jobs, tenant: string, at: number, weight = 1): void {
  const ticket = at.toString(36).padStart(TICKET_DIGITS, "0");
  jobs.put(keys.tenant(ticket, tenant), String(weight));
  jobs.put(keys.ticket(tenant), ticket);
}

function ticketsFor(jobs: number, weight = 1): number {
  return Math.max(1, Math.round((jobs * TICKETS_PER_JOB) / weight));
}

function ticketOf({ rest }: Entry): number {
  return Number.parseInt(rest.slice(0, TICKET_DIGITS), 36);
}
