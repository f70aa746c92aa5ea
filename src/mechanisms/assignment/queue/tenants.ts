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

/** Adds a tenant to the tenant queue unless it is there. Returns true if that queue was empty. */
export function addTenant(jobs: Jobs, tenant: string, weight: number | undefined): boolean {
  if (jobs.get(keys.ticket(tenant)) !== undefined) return false;
  // Enqueue the tenant as if it had just been served. This keeps a tenant from jumping ahead of
  // others by going idle and coming back.
  const [first] = jobs.scan(ranges.tenants, 1);
  const ticket = (first === undefined ? 0 : ticketOf(first)) + ticketsFor(1, weight);
  enqueueTenant(jobs, tenant, ticket, weight);
  return first === undefined;
}

/**
 * Returns the next tenant to serve, and how many jobs it may start before another tenant's turn.
 */
export function nextTenant(
  jobs: Jobs,
): { readonly tenant: string; readonly turns: number } | undefined {
  const [first, second] = jobs.scan(ranges.tenants, 2);
  if (first === undefined) return undefined;
  const tenant = first.rest.slice(TICKET_DIGITS + 1);
  if (second === undefined) return { tenant, turns: Infinity };
  const ahead = ticketOf(second) - ticketOf(first);
  const turns = Math.floor(ahead / ticketsFor(1, Number(first.value))) + 1;
  // A damaged ticket or weight gives NaN or a negative number.
  return { tenant, turns: turns >= 1 ? turns : 1 };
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
