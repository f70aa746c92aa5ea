/** The promises about the views of tenants, and about `maxWaiting`. */
import { isDeepStrictEqual } from "node:util";
import type { QueueHandle } from "../../../../../src/sdk/index.ts";
import { take } from "../../../../support/shorthands.ts";
import type { Entry, Ledger, Payload } from "./ledger.ts";
import type { View } from "./operator.ts";
import { TENANTS } from "./program.ts";

const WAITING = /ready|delayed|parked|blocked/;

/** Counts the jobs in some states: those of a tenant, or by default all. */
function countIn(view: View, states: RegExp, tenant?: string): number {
  const jobs = [...view].filter(([{ spec }]) => spec.tenant === (tenant ?? spec.tenant));
  return jobs.filter(([, { state }]) => states.test(state)).length;
}

/** Reports whether `explain` and a tenant's `list` agree with the list of all jobs. */
export async function tenantsAgree(
  ledger: Ledger,
  queue: QueueHandle<Payload>,
  view: View,
): Promise<boolean> {
  const [job, { state } = { state: undefined }] =
    [...view].findLast(([{ spec }]) => spec.tenant) ?? [];
  if (job === undefined) return true;
  const filter = { tenant: job.spec.tenant, state: view.size % 2 === 0 ? state : undefined };
  const [listed, { tenants = [], pausedTenants }] = [
    await take(queue.list(filter)),
    await queue.explain(),
  ];
  const own = [...view].filter(
    ([{ spec }, info]) =>
      spec.tenant === filter.tenant && info.state === (filter.state ?? info.state),
  );
  const counts = TENANTS.map((tenant) => ({
    tenant,
    waiting: countIn(view, WAITING, tenant),
    running: countIn(view, /running/, tenant),
  }));
  return isDeepStrictEqual(
    [
      listed.map(({ number, tenant, priority }) => [number, tenant, priority]),
      tenants,
      pausedTenants,
    ].map((all) => new Set<unknown>(all)),
    [
      own.map(([{ spec }, { number }]) => [number, spec.tenant, spec.priority]),
      counts.filter(({ waiting, running }) => waiting + running > 0),
      ledger.pausedTenants.keys(),
    ].map((all) => new Set<unknown>(all)),
  );
}

/** Guide: `maxWaiting` limits "the jobs that are ready, delayed, parked or blocked". */
export function fits(ledger: Ledger, job: Entry, view: View, replaced: readonly Entry[]): boolean {
  const { maxWaiting = Infinity, tenantWaiting = Infinity } = ledger.options.caps ?? {};
  const [{ tenant }, { length }] = [job.spec, ledger.treeOf(job)];
  // Specification: "the replacement of a waiting job" is not refused.
  const old = replaced.find((each) => WAITING.test(view.get(each)?.state ?? ""));
  if (old === undefined && countIn(view, WAITING) + length > maxWaiting) return false;
  return (
    !tenant ||
    old?.spec.tenant === tenant ||
    countIn(view, WAITING, tenant) + length <= tenantWaiting
  );
}

/** Guide: at a limit, "The tenant's jobs stay `ready`, and workers serve the others." */
export function mayBeHeld(ledger: Ledger, { spec: { tenant } }: Entry, view: View): boolean {
  if (tenant === undefined) return false;
  const { slots = Infinity, perSecond = Infinity } = ledger.options.caps ?? {};
  const own = ledger.jobs.filter(({ spec }) => spec.tenant === tenant);
  // Specification: "A job that waits to run alone reserves its place."
  const reserved = own.filter(
    (job) => view.get(job)?.state === "delayed" && (job.lostClaims ?? 0) >= 2,
  ).length;
  // Guide: "The real rate can be up to 6% lower." A worker must then wake.
  const starts = own
    .flatMap(({ runs }) => runs)
    .filter(({ startedAt }) => startedAt > ledger.world.now() - 2_500 - ledger.lagMs);
  const taken = countIn(view, /running/, tenant) + reserved;
  return ledger.pausedTenants.has(tenant) || taken + starts.length >= Math.min(slots, perSecond);
}

/** Returns the options that select a tenant, or else all. */
export function only(tenant: string | undefined): { readonly tenant?: string } {
  return tenant === undefined ? {} : { tenant };
}
