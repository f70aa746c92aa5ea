/**
 * The clients of the chaos test. Each client repeats one kind of operation for one time slice
 * (window) of the test. Every request and result is recorded.
 */
import { text, utf8 } from "../../../../src/base/bytes.ts";
import type { Prng } from "../../../../src/base/prng.ts";
import type { Quorate } from "../../../../src/sdk/index.ts";
import type { Scope } from "../../../../src/testing/checker/history/history.ts";
import { randomCall, type Recording } from "../recording.ts";
import type { Pacer } from "./pacer.ts";

const KEYS = 6;
const LOCKS = 2;
/** How long a client waits for a lock. It is short enough that some attempts time out. */
const LOCK_WAIT_MS = 500;
/** One watch is repeatedly closed and resumed. This is how long it stays open each time. */
const REOPEN_MS = 2_000;

/** State shared by the clients during one time slice (window) of the chaos test. */
export interface WindowContext {
  readonly recording: Recording;
  /** The prefix of the keys, locks and counter that this time slice of the test uses. */
  readonly prefix: string;
  readonly scope: Scope;
  readonly pace: Pacer;
  /** Reports whether the clients should stop. */
  readonly isOver: () => boolean;
}

export interface Client {
  readonly name: string;
  readonly q: Quorate;
  readonly random: Prng;
}

/** Reads and writes single keys and the whole range, at random. */
export async function runEditor(
  context: WindowContext,
  { name, q, random }: Client,
): Promise<void> {
  for (let count = 0; !context.isOver(); count++) {
    await context.pace.wait();
    await context.recording.call(
      name,
      q.commitment.keyspace,
      randomCall(random, context, KEYS, `${name}-${count}`),
    );
  }
}

/**
 * The number of attempted increments, by outcome. `certainly` counts the acknowledged attempts, and
 * `perhaps` counts those that ended with an error.
 */
export interface IncrementCounts {
  certainly: number;
  perhaps: number;
}

export function counterKey(prefix: string): ReturnType<typeof utf8> {
  return utf8(`${prefix}counter`);
}

/** Increments the counter in a loop, using compare-and-swap. */
export async function runCounter(
  { recording, prefix, pace, isOver }: WindowContext,
  { name, q }: Client,
  counted: IncrementCounts,
): Promise<void> {
  const key = counterKey(prefix);
  const { keyspace } = q.commitment;
  while (!isOver()) {
    await pace.wait();
    const read = await recording.call(name, keyspace, { kind: "range", key });
    if (read === undefined) continue;
    const [kv] = read.kvs;
    const target = { kind: "mod", value: kv?.modRevision ?? 0 } as const;
    const value = utf8(String(Number(kv === undefined ? 0 : text(kv.value)) + 1));
    await pace.wait();
    const answer = await recording.call(name, keyspace, {
      kind: "txn",
      compare: [{ key, result: "equal", target }],
      success: [{ kind: "put", key, value }],
      failure: [],
    });
    if (answer === undefined) counted.perhaps++;
    else if (answer.succeeded) counted.certainly++;
  }
}

/** Acquires a lock, holds it briefly and releases it, in a loop. */
export async function runLocker(
  { recording, prefix, pace, isOver }: WindowContext,
  { name, q, random }: Client,
): Promise<void> {
  while (!isOver()) {
    await pace.wait();
    const lock = `${prefix}${random.below(LOCKS)}`;
    const acquired = await recording.operation(
      name,
      { kind: "acquire", name: lock },
      () => q.lock(lock).tryAcquire({ waitMs: LOCK_WAIT_MS }),
      (held) => ({ token: held.ok ? held.token : null }),
    );
    if (acquired?.ok !== true) continue;
    const { token } = acquired;
    await pace.wait();
    // If lease time remains, the client has certainly held the lock until now.
    const held = acquired.remainingMs() > 0;
    if (!held) recording.record({ type: "lost", process: name, name: lock, token });
    await recording.operation(
      name,
      { kind: "release", name: lock, token },
      () => acquired.release(),
      () => ({ held }),
    );
  }
}

/**
 * Runs two watches on the keys that the clients write. The first stays open. The second is
 * repeatedly closed and resumed.
 */
export async function runWatchers(
  { recording, scope, isOver }: WindowContext,
  { name, q }: Client,
  from: number,
  done: { readonly signal: AbortSignal; readonly seen: (revision: number) => void },
): Promise<void> {
  const { keyspace } = q.commitment;
  const whole = recording.watch(
    { process: name, watch: `${name}-whole` },
    keyspace,
    scope,
    from,
    done.signal,
    done.seen,
  );
  let next = from;
  for (let turn = 0; !isOver(); turn++) {
    const part = new AbortController();
    setTimeout(() => part.abort(), REOPEN_MS);
    await recording.watch(
      {
        process: name,
        watch: `${name}-${turn}`,
        resumes: turn === 0 ? undefined : `${name}-${turn - 1}`,
      },
      keyspace,
      scope,
      next,
      part.signal,
      (revision) => (next = revision + 1),
    );
  }
  await whole;
}
