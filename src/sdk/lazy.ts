/**
 * A keyspace that opens on its first call, for connections created at module scope. If opening
 * fails, the next call tries again. The next call also reopens a backend that has stopped, for
 * example because its disk was full.
 */
import { must } from "../base/assert.ts";
import { fail } from "../base/errors.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import type { Guarantee } from "../contract/guarantee.ts";
import type {
  CallOptions,
  Keyspace,
  RunOptions,
  Watch,
  WatchBatch,
  WireState,
} from "../contract/keyspace.ts";
import type { GuardTable, Join, SqlSupport } from "../contract/sql.ts";
import { hostClock } from "../host/clock.ts";
import type { JoinEarly } from "./backend.ts";

/**
 * A keyspace that opens its backend on demand. Until then, its `guarantee` is an assumption rather
 * than the backend's actual guarantee.
 */
export interface LazyKeyspace extends Keyspace {
  /** Opens the backend now. */
  ready(): Promise<void>;
}

interface LazyOptions {
  /** If true, calls do not wait for each other. Each opens the backend until one has. */
  readonly spansRequests?: boolean;
  readonly joinEarly?: JoinEarly | undefined;
  readonly mayHaveSql?: boolean | undefined;
}

export function lazyKeyspace(
  label: string,
  assumed: Guarantee,
  open: (signal?: AbortSignal) => Promise<Keyspace>,
  { spansRequests = false, joinEarly, mayHaveSql }: LazyOptions = {},
): LazyKeyspace {
  let opening: Promise<Keyspace> | undefined;
  let opened: Keyspace | undefined;
  let isClosed = false;
  const onOpen = new Set<(keyspace: Keyspace) => void>();
  const adopt = (keyspace: Keyspace): Keyspace => {
    opened = keyspace;
    for (const each of Array.from(onOpen)) if (onOpen.has(each)) each(keyspace);
    keyspace.observe((state) => {
      if (state !== "closed" || isClosed) return;
      opening = opened = undefined;
      void keyspace.close().catch(() => {});
    });
    return keyspace;
  };
  const getAlone = async (signal: AbortSignal | undefined): Promise<Keyspace> => {
    const keyspace = opened ?? (await open(signal));
    if (opened === undefined && !isClosed) return adopt(keyspace);
    if (keyspace !== opened) await keyspace.close();
    return opened ?? keyspace;
  };
  const get = (options?: CallOptions): Promise<Keyspace> => {
    if (isClosed && (opening ?? opened) === undefined) return Promise.reject(closedError(label));
    if (spansRequests) return getAlone(options?.signal);
    opening ??= open().then(adopt, (error: unknown) => {
      opening = undefined;
      throw error;
    });
    return opening;
  };
  const whenOpen = inOrderWhenOpen(label, get, () => opened !== undefined);
  const lazy: LazyKeyspace = {
    get guarantee() {
      return opened?.guarantee ?? assumed;
    },
    spansRequests: spansRequests || undefined,
    label,
    ready: async () => void (await get()),
    call: (request, options) => whenOpen(options, (each, left) => each.call(request, left)),
    run: (procedure, args, options) =>
      whenOpen(options, (each, left) => each.run(procedure, args, left)),
    ...(joinEarly && { sql: () => opened?.sql?.() ?? Promise.resolve(early) }),
    ...(mayHaveSql === true && {
      sql: (options) => whenOpen(options, async (each) => await each.sql?.()),
    }),
    watch: (request, options) =>
      opened?.watch(request, options) ??
      deferWatch(get().then((keyspace) => keyspace.watch(request, options))),
    observe: (listener) => observeEach(opened, onOpen, listener),
    status: () => opened?.status() ?? { epoch: 0 },
    checkHealth: async () => (await opened?.checkHealth?.()) ?? false,
    close: async () => {
      isClosed = true;
      await ((await opening?.catch(() => undefined)) ?? opened)?.close();
    },
  };
  const join = joinEarly && earlyJoin(lazy, joinEarly, () => isClosed);
  const early = join && deferSql(whenOpen, join);
  return lazy;
}

type Use<O, T> = (keyspace: Keyspace, options: O | undefined) => Promise<T>;
type WhenOpen = <O extends CallOptions, T>(options: O | undefined, use: Use<O, T>) => Promise<T>;

/**
 * Returns a function that runs `use` when the backend is open. The wait counts toward the call's
 * limits. While any call waits, later calls take the same path, so that they cannot pass it.
 */
function inOrderWhenOpen(
  label: string,
  get: (options?: CallOptions) => Promise<Keyspace>,
  isOpen: () => boolean,
): WhenOpen {
  let waiting = 0;
  return async (options, use) => {
    if (isOpen() && waiting === 0) return use(await get(options), options);
    const beganMs = hostClock.monotonicMs();
    let keyspace: Keyspace;
    waiting++;
    try {
      keyspace = await withinLimits(get(options), label, options ?? {});
    } finally {
      waiting--;
    }
    if (options?.timeoutMs === undefined) return use(keyspace, options);
    const leftMs = Math.ceil(options.timeoutMs - (hostClock.monotonicMs() - beganMs));
    return use(keyspace, { ...options, timeoutMs: Math.max(1, leftMs) });
  };
}

/** Returns a `join` that starts to open the backend, and does not wait for it. */
function earlyJoin(lazy: LazyKeyspace, create: JoinEarly, isClosed: () => boolean): Join {
  let join: Join | undefined;
  return (tx, options) => {
    if (isClosed()) return Promise.reject(closedError(lazy.label));
    // The open connection runs the staged calls. If it cannot open, the next call tries again.
    lazy.ready().catch(() => {});
    return (join ??= create(lazy))(tx, options);
  };
}

/** Returns the SQL features of a keyspace that is not open yet. All but `join` wait until it is. */
function deferSql(whenOpen: WhenOpen, join: Join): SqlSupport {
  const use = <T>(
    options: CallOptions | undefined,
    send: (sql: SqlSupport, left: CallOptions | undefined) => Promise<T>,
  ): Promise<T> =>
    whenOpen(options, async (each, left) => await send(must(await each.sql?.(), "SQL"), left));
  const guardsOf = (sql: SqlSupport): GuardTable => must(sql.guardTable, "a table of guards");
  return {
    join,
    awaitStaged: (options, of) => use(options, (sql, left) => sql.awaitStaged(left, of)),
    refusals: (of, options) => use(options, (sql, left) => sql.refusals(of, left)),
    peek: (of, keys, options) => use(options, (sql, left) => sql.peek(of, keys, left)),
    guardTable: {
      last: (key, options) => use(options, (sql, left) => guardsOf(sql).last(key, left)),
      raise: (key, given, options) =>
        use(options, (sql, left) => guardsOf(sql).raise(key, given, left)),
      clear: (key, options) => use(options, (sql, left) => guardsOf(sql).clear(key, left)),
    },
  };
}

/** Stops waiting at the call's signal or timeout. The backend goes on opening for other calls. */
function withinLimits(
  opening: Promise<Keyspace>,
  object: string,
  { signal, timeoutMs = Infinity }: RunOptions,
): Promise<Keyspace> {
  return new Promise((resolve, reject) => {
    const giveUp = (code: "ABORTED" | "TIMEOUT", what: string): void => {
      stop();
      reject(fail(code, { object, what, remedy: "Try again.", outcome: "definite" }));
    };
    const onTimeout = (): void => giveUp("TIMEOUT", `did not open within ${timeoutMs} ms`);
    const cancel = timeoutMs < Infinity ? hostClock.after(timeoutMs, onTimeout) : undefined;
    const abort = (): void => giveUp("ABORTED", "was still opening when the call was aborted");
    const stopListening = signal?.aborted === true ? undefined : onAbort(signal, abort);
    const stop = (): void => (cancel?.(), stopListening?.());
    opening.finally(stop).then(resolve, reject);
    if (signal?.aborted === true) abort();
  });
}

function closedError(object: string): Error {
  const what = "this connection was closed before its first call";
  return fail("CLOSED", { object, what, remedy: "Connect again, or close it later." });
}

/** Returns a watch that starts once the keyspace has opened. */
function deferWatch(watch: Promise<Watch>): Watch {
  const ready = watch.then((each) => each.ready);
  // If nobody awaits `ready`, the `for await` loop throws the error.
  ready.catch(() => {});
  return {
    ready,
    async *[Symbol.asyncIterator](): AsyncGenerator<WatchBatch, void> {
      yield* await watch;
    },
  };
}

/** Attaches `listener` to the open backend, if any, and to each backend that opens later. */
function observeEach(
  opened: Keyspace | undefined,
  onOpen: Set<(keyspace: Keyspace) => void>,
  listener: (state: WireState) => void,
): () => void {
  let stop = (): void => {};
  const begin = (keyspace: Keyspace): void => {
    stop();
    stop = keyspace.observe(listener);
    // The listener may have unsubscribed during its first call.
    if (!onOpen.has(begin)) stop();
  };
  onOpen.add(begin);
  if (opened === undefined) listener("suspended");
  else begin(opened);
  return () => {
    onOpen.delete(begin);
    stop();
  };
}
