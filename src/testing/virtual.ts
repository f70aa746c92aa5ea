/**
 * `virtual()` starts an embedded Quorate under virtual time, for use in any test runner. A test can
 * expire a one-hour lease without waiting.
 *
 * A test can also add processes, and pause or kill them. Each process has its own session and
 * reaches the same data over a network without latency. All of them run the production code.
 */
import { prng } from "../base/prng.ts";
import { requireKnownOptions } from "../contract/call-options.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { SqlSupport, SqlTransaction } from "../contract/sql.ts";
import { EventQueue } from "./simulator/event-queue.ts";
import { EPOCH_MS, Machine } from "./simulator/machine.ts";
import { SimNetwork } from "./simulator/network.ts";
import { Runner } from "./simulator/runner.ts";
import { Trace } from "./simulator/trace.ts";
import { loadCron } from "../mechanisms/assignment/schedule/times.ts";
import { instantMs } from "../mechanisms/kit/values/when.ts";
import { openReplica } from "../sdk/embedded.ts";
import { loadExplain } from "../sdk/load-explain.ts";
import { Quorate } from "../sdk/quorate.ts";
import { silentMeter } from "../base/ports/meter.ts";
import { Acceptor } from "../store/service/acceptor.ts";
import { connectTo, SESSION_TTL_MS } from "./client.ts";
import { virtualScheduler } from "./scheduler.ts";
import { VirtualDatabase } from "./virtual-sql.ts";
import { sleepOn, VirtualClock } from "./virtual-time.ts";

/** Options for `virtual()`. */
export interface VirtualOptions {
  /** The service name of `q`. Default `test`. */
  readonly service?: string | undefined;
  /** How long a session and its locks survive without a renewal, in ms. Default 10,000. */
  readonly sessionTtlMs?: number | undefined;
  /** The seed for ids and jitter. Default 1. */
  readonly seed?: number | undefined;
  /** Runs randomly chosen procedures again to detect nondeterminism. */
  readonly strict?: boolean | undefined;
  /** The time at which the wall clock starts. Default 2026-01-01T00:00:00Z. */
  readonly startAt?: Date | undefined;
}

/** Another process that uses the same data. */
export interface VirtualProcess {
  readonly q: Quorate;
  /**
   * Pauses the process for `forMs` of virtual time, like SIGSTOP or a long garbage collection. Its
   * timers and incoming messages wait.
   */
  pause(forMs: number): void;
  /**
   * Kills the process immediately. It releases nothing and sends no more messages. Each open
   * transaction that it has used rolls back.
   */
  kill(): void;
  /** Like `clock.sleep`, but does not end while the process is paused, or once it is killed. */
  sleep(ms: number): Promise<void>;
}

/** A Quorate instance that runs under virtual time. */
export interface Virtual extends AsyncDisposable {
  readonly q: Quorate;
  readonly clock: VirtualClock;
  /** Starts another process that uses the same data with its own session. */
  another(service: string): Promise<VirtualProcess>;
  /**
   * Runs `work` in a fake transaction, which every process can pass as `{ tx }`. Commits if `work`
   * resolves, and rolls back if it throws. The transaction runs no SQL. Workers see its jobs 50
   * virtual ms after the commit, so call `clock.advance(50)` before you check what they did.
   */
  transaction<T>(work: (tx: SqlTransaction) => T | PromiseLike<T>): Promise<T>;
  /** Closes all connections and the embedded store. */
  close(): Promise<void>;
}

const OPTIONS = {
  service: true,
  sessionTtlMs: true,
  seed: true,
  strict: true,
  startAt: true,
} as const;
const LABEL = "virtual:";
/** An idle store sleeps this long. Otherwise it would wake 864,000 times per virtual day. */
const IDLE_MS_MAX = 60_000;
/** The store is always reachable, so clients ping it only once an hour. */
const PING_AFTER_MS = 3_600_000;
/** `close` kills a process that stays paused for longer than this. */
const CLOSE_WAIT_MS = 600_000;

/**
 * Starts an empty in-memory Quorate with a virtual clock. Calls that do not wait complete on their
 * own. Leases, sessions, deadlines, retries and timeouts use only `clock`.
 *
 * The guarantees are the same as for `memory:`. Starting takes a few milliseconds.
 */
export async function virtual(options: VirtualOptions = {}): Promise<Virtual> {
  requireKnownOptions("virtual time", options, OPTIONS);
  const { service = "test", sessionTtlMs = SESSION_TTL_MS, seed = 1, strict = false } = options;
  const { startAt } = options;
  const startMs = startAt === undefined ? undefined : instantMs("virtual time", "startAt", startAt);
  await loadCron();
  await loadExplain();
  const queue = new EventQueue();
  const trace = new Trace();
  const machine = new Machine(LABEL, 0, queue, prng(seed));
  const skewMs = startMs === undefined ? 0 : startMs - EPOCH_MS;
  machine.skew(skewMs);
  const thrown = (_machine: Machine, error: unknown): void => {
    throw error;
  };
  const runner = new Runner({ queue, trace, scheduler: virtualScheduler, thrown });
  const clock = new VirtualClock(queue, runner, machine, () => void driver.status());
  const time = { clock: clock.portOf(machine), entropy: machine.random };
  const { driver, keyspace } = await openReplica(undefined, {
    label: LABEL,
    program: service,
    strict,
    ...time,
    idleMsMax: IDLE_MS_MAX,
  });
  const identity = { service, host: "virtual", pid: 1 };
  const database = new VirtualDatabase(keyspace, machine.clock);
  const q = new Quorate(withSql(keyspace, database), { identity, sessionTtlMs, ...time });
  const network = new SimNetwork(queue, trace, prng(seed), { minMs: 0, maxMs: 0 });
  const acceptor = new Acceptor({ driver, clock: machine.clock, meter: silentMeter }, LABEL);
  network.listen(machine, (stream) => acceptor.accept(stream));
  const others: { readonly machine: Machine; readonly q: Quorate; kill(): void }[] = [];
  let started = 0;
  const close = async (): Promise<void> => {
    // `close` may wait until a timeout if callbacks are still running, so advance virtual time
    // while closing.
    for (const other of others) {
      if (other.machine.pausedUntilMs > queue.nowMs + CLOSE_WAIT_MS) other.kill();
      if (other.machine.isOn) await clock.runUntil(other.q.close());
    }
    acceptor.end();
    await clock.runUntil(q.close());
  };
  let closed: Promise<void> | undefined;
  const another = async (name: string): Promise<VirtualProcess> => {
    const number = ++started;
    const own = new Machine(`${name} ${number}`, number, queue, prng(seed + number));
    own.skew(skewMs);
    const identity = { service: name, host: "virtual", pid: number + 1 };
    const killed = new AbortController();
    const other = await connectTo({
      machine: own,
      network,
      servers: [LABEL],
      identity,
      sessionTtlMs,
      clock: clock.portOf(own),
      pingAfterMs: PING_AFTER_MS,
      through: (plain) => withSql(plain, database.seenBy(plain, killed.signal)),
    });
    const kill = (): void => {
      own.turnOff();
      network.machineDown(own, false);
      killed.abort();
    };
    others.push({ machine: own, q: other, kill });
    return {
      q: other,
      pause: (forMs) => own.pause(forMs),
      kill,
      sleep: (ms) => sleepOn(own, ms),
    };
  };
  return {
    q,
    clock,
    another,
    transaction: (work) => database.transaction(work),
    close: () => (closed ??= close()),
    [Symbol.asyncDispose]: () => (closed ??= close()),
  };
}

function withSql(keyspace: Keyspace, sql: SqlSupport): Keyspace {
  return Object.assign(keyspace, { sql: () => Promise.resolve(sql) });
}
