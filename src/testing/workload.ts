/**
 * The simulator's built-in workload. Clients use locks and elections to write to guarded resources,
 * and also use keys, leases and watches. The history checker verifies the recorded calls.
 *
 * The workload also checks SIM-RES-1 to SIM-RES-3 at the resources, and WL-1 to WL-3
 * (`workload-keyspace.ts`).
 */
import { QuorateError } from "../base/errors.ts";
import type { Header } from "./checker/history/history.ts";
import type { Resource } from "./simulator/resource.ts";
import { withRecordedHold } from "./record-hold.ts";
import { pause } from "./sleep.ts";
import type { Incarnation, Process, World } from "./world.ts";
import { CONTENTION, createResources, writeRows, type Resources } from "./workload-contention.ts";
import {
  writeEndKey,
  Counters,
  edit,
  startWatcher,
  RECORDED_SCOPE,
  announcePresence,
  read,
} from "./workload-keyspace.ts";

/** Includes short TTLs, so that sessions often expire. */
const SESSION_TTLS_MS: readonly number[] = [10_000, 2_000, 5_000];
/** Clients keep running until at least this many operations have started. */
export const OPERATIONS_MIN = 500;
/** The maximum idle time between two actions of a client, in ms. */
const IDLE_MS = 300;

/**
 * The header of a run's history. `marginMs` allows each machine's clock to drift by 2 % during a
 * ten-second lease.
 */
export const HISTORY_HEADER: Header = { unitMs: 1, marginMs: 500, scope: [RECORDED_SCOPE] };

interface Context {
  readonly world: World;
  readonly ledger: Resource;
  readonly decrees: Resource;
  /** The resources for the actions in `workload-contention.ts`. */
  readonly others: Resources;
  readonly counters: Counters;
}

type Action = (context: Context, incarnation: Incarnation) => Promise<number | undefined>;

/** The scenario that `quorate sim` runs. */
export async function workload(world: World): Promise<void> {
  const context: Context = {
    world,
    ledger: world.resource("ledger", { guard: true }),
    decrees: world.resource("decrees", { guard: true }),
    others: createResources(world),
    counters: new Counters(),
  };
  const clients = Array.from({ length: world.clients }, (_, at) =>
    world.process(`client-${at}`, (incarnation) => client(context, incarnation), {
      sessionTtlMs: SESSION_TTLS_MS[at % SESSION_TTLS_MS.length],
    }),
  );
  const watcher = startWatcher(world);
  const observer = observe(world);
  world.check("WL-1", () => context.counters.check(world));
  await Promise.all(clients.map(({ done }) => done));
  await Promise.all([writeEndKey(world).done, watcher.done, observer.done]);
}

const ACTIONS: readonly Action[] = [
  underLock,
  asLeader,
  holdBriefly,
  ({ counters }, { q }) => counters.count(q),
  ({ counters }, { q }) => counters.count(q),
  (_, { q }) => read(q),
  (_, { q }) => edit(q),
  (_, { q }) => edit(q),
  (_, { q }) => edit(q),
  (_, incarnation) => announcePresence(incarnation),
  ...CONTENTION.map(
    (each): Action =>
      ({ others }, { q, calm }) =>
        each(others, q, calm),
  ),
];

async function client(context: Context, incarnation: Incarnation): Promise<void> {
  const world: World = context.world;
  let revision = 0;
  while (!incarnation.calm.aborted || world.operations < OPERATIONS_MIN) {
    const act = ACTIONS[Math.floor(Math.random() * ACTIONS.length)] as Action;
    const seen = await ignoreQuorateError(() => act(context, incarnation));
    if (seen !== undefined) {
      world.expect(
        seen >= revision,
        `WL-2 ${incarnation.name} read revision ${seen} after ${revision}`,
      );
      revision = seen;
    }
    await pause(Math.random() * IDLE_MS);
  }
}

/**
 * Runs `act` and ignores a `QuorateError`, so that the client continues. Any other error fails the
 * run.
 */
async function ignoreQuorateError<T>(act: () => Promise<T>): Promise<T | undefined> {
  try {
    return await act();
  } catch (error) {
    if (!QuorateError.is(error)) throw error;
    return undefined;
  }
}

async function underLock(
  { world, ledger }: Context,
  { q, name, calm }: Incarnation,
): Promise<undefined> {
  await withRecordedHold(
    world,
    { process: name, primitive: "lock", name: "ledger" },
    () => q.lock("ledger").tryAcquire({ waitMs: 5_000 }),
    (held) => writeRows(ledger, held, calm),
    (held) => held.release(),
  );
}

async function asLeader(
  { world, decrees }: Context,
  { q, name, calm }: Incarnation,
): Promise<undefined> {
  const signal = AbortSignal.any([calm, AbortSignal.timeout(8_000)]);
  await withRecordedHold(
    world,
    { process: name, primitive: "election", name: "decrees" },
    () => q.election("decrees").campaign({ signal, value: "a decree" }),
    (leading) => writeRows(decrees, leading, calm),
    (leading) => leading.resign(),
  );
}

/** Holds a semaphore and a lock briefly, to produce many acquisitions, releases and waiters. */
async function holdBriefly({ world }: Context, { q, name }: Incarnation): Promise<undefined> {
  await using permit = await q.semaphore("permits", { permits: 2 }).tryAcquire({ waitMs: 1_000 });
  if (!permit.ok) return;
  await withRecordedHold(
    world,
    { process: name, primitive: "lock", name: "short" },
    () => q.lock("short").tryAcquire({ waitMs: 1_000 }),
    () => pause(50),
    (held) => held.release(),
  );
}

/** Starts a process that observes the election and records each leader in the history. */
function observe(world: World): Process {
  return world.process("observer", async ({ q, name, life, calm }) => {
    for await (const leader of q.election("decrees").observe({ signal: calm })) {
      const seen = { process: name, stream: `${name} ${life}`, name: "decrees" };
      world.history?.record({ type: "observed", ...seen, token: leader?.token ?? null });
    }
  });
}
