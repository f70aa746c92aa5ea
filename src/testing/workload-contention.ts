/**
 * The lock actions of the built-in workload: handover, revocation, multi-locks,
 * read-write locks, leases and barriers. Each exclusive holder writes to the resource that its lock
 * protects.
 */
import type { Quorate } from "../sdk/quorate.ts";
import type { Resource, Writer } from "./simulator/resource.ts";
import { pause } from "./sleep.ts";
import type { World } from "./world.ts";

/** The resource that each lock protects. */
export interface Resources {
  readonly revocable: Resource;
  readonly left: Resource;
  readonly right: Resource;
  readonly page: Resource;
  readonly leased: Resource;
}

export function createResources(world: World): Resources {
  const of = (name: string): Resource => world.resource(name, { guard: true });
  return {
    ...{ revocable: of("revocable"), left: of("left"), right: of("right") },
    ...{ page: of("page"), leased: of("leased") },
  };
}

type Action = (on: Resources, q: Quorate, calm: AbortSignal) => Promise<undefined>;

/** The actions that a client picks from. */
export const CONTENTION: readonly Action[] = [
  revocable,
  lockOne,
  lockBoth,
  readPage,
  writePage,
  leased,
  revoke,
  arriveAtBarrier,
];

/**
 * Writes up to three rows to the resource. Stops early if the lock is lost or fault injection ends.
 */
export async function writeRows(
  resource: Resource,
  held: Writer,
  calm: AbortSignal,
): Promise<void> {
  for (let at = 0; at < 3 && !calm.aborted; at++) {
    await pause(100 + Math.random() * 1_200);
    if (held.signal?.aborted === true) return;
    const written = await resource.write(held, `row ${at}`);
    if (!written.ok) return;
  }
}

function coinFlip(): boolean {
  return Math.random() < 0.5;
}

/** Uses a lock with a random mix of revocation and handover. */
async function revocable(
  { revocable: resource }: Resources,
  q: Quorate,
  calm: AbortSignal,
): Promise<undefined> {
  await using held = await q.lock("revocable").tryAcquire({
    waitMs: 6_000,
    revocable: coinFlip(),
  });
  if (!held.ok) return;
  await writeRows(resource, held, calm);
  if (coinFlip() && !held.signal.aborted) await held.handover();
}

async function revoke(_: Resources, q: Quorate): Promise<undefined> {
  await q.lock("revocable").revoke({ reason: "somebody asks" });
}

async function lockOne({ left }: Resources, q: Quorate, calm: AbortSignal): Promise<undefined> {
  await using held = await q.lock("left").tryAcquire({ waitMs: 4_000 });
  if (held.ok) await writeRows(left, held, calm);
}

async function lockBoth(
  { left, right }: Resources,
  q: Quorate,
  calm: AbortSignal,
): Promise<undefined> {
  await using held = await q.locks(["left", "right"]).tryAcquire({ waitMs: 4_000 });
  if (!held.ok) return;
  await writeRows(left, held, calm);
  if (!held.signal.aborted) await writeRows(right, held, calm);
}

async function readPage(_: Resources, q: Quorate): Promise<undefined> {
  await using held = await q.rwlock("page").tryAcquire({ mode: "read", waitMs: 4_000 });
  if (held.ok) await pause(Math.random() * 500);
}

async function writePage({ page }: Resources, q: Quorate, calm: AbortSignal): Promise<undefined> {
  await using held = await q.rwlock("page").tryAcquire({ waitMs: 4_000 });
  if (held.ok) await writeRows(page, held, calm);
}

/** Holds a lock until a deadline, without a session. */
async function leased({ leased: resource }: Resources, q: Quorate): Promise<undefined> {
  const lease = await q.lock("leased").lease({ ttlMs: 1_000 + Math.random() * 4_000 });
  if (!lease.ok) return;
  await pause(Math.random() * 1_000);
  await resource.write({ token: lease.token, key: lease.id }, "a row");
  if (coinFlip()) await q.lock("leased").releaseLease(lease.id);
}

/** Waits up to 2 s for a second party at a barrier. */
async function arriveAtBarrier(_: Resources, q: Quorate): Promise<undefined> {
  await q.barrier("meeting", { parties: 2 }).arrive({ waitMs: 2_000 });
}
