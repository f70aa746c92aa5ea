/** A second connection to a virtual store, whose requests and watches fail when the test says so. */
import { type ErrorCode, fail, type QuorateError } from "../../src/base/errors.ts";
import { sleep } from "../../src/base/ports/clock.ts";
import type { CallOptions, Keyspace, Watch, WatchBatch } from "../../src/contract/keyspace.ts";
import { Quorate } from "../../src/sdk/quorate.ts";

export interface FaultyConnection extends AsyncDisposable {
  readonly q: Quorate;
  /** The number of requests and watches that have been refused. */
  readonly refused: number;
  /** Refuses every request with `code` until `heal`. No refused request reaches the store. */
  refuse(code: ErrorCode): void;
  /** Ends the open watches with `code`. */
  endWatches(code: ErrorCode): void;
  /** Holds requests and events back until `heal`. A request that has timed out arrives then too. */
  hang(): void;
  heal(): void;
}

export function faultyConnection(
  { commitment }: Quorate,
  logger?: { warn(message: string): void },
): FaultyConnection {
  const { keyspace, clock, entropy } = commitment;
  let refusal: ErrorCode | undefined;
  let refused = 0;
  let watches = new AbortController();
  const errorOf = (code: ErrorCode): QuorateError =>
    fail(code, { object: "faulty", what: `failed with ${code}`, remedy: "Wait." });
  const throwIfRefused = (): void => {
    if (refusal === undefined) return;
    refused++;
    throw errorOf(refusal);
  };
  let hung: Promise<void> | undefined;
  let resume = (): void => {};
  const send = async <T>(request: () => Promise<T>, options: CallOptions = {}): Promise<T> => {
    if (hung === undefined) return await request();
    const { signal, timeoutMs = 10_000 } = options;
    const givenUp = sleep(clock, timeoutMs, signal).then(() => {
      throw errorOf(signal?.aborted === true ? "ABORTED" : "TIMEOUT");
    });
    return await Promise.race([hung.then(request), givenUp]);
  };
  const watch: Keyspace["watch"] = (request, options): Watch => {
    const ended = watches.signal;
    const { signal, stop } = commitment.anySignal([options?.signal, ended]);
    const inner = keyspace.watch(request, { ...options, signal });
    return {
      ready: inner.ready,
      async *[Symbol.asyncIterator](): AsyncGenerator<WatchBatch, void> {
        try {
          throwIfRefused();
          for await (const batch of inner) {
            if (hung !== undefined) await send(async () => {}, { signal, timeoutMs: 0x7fff_ffff });
            yield batch;
          }
          ended.throwIfAborted();
        } finally {
          stop();
        }
      },
    };
  };
  const faulty: Keyspace = {
    guarantee: keyspace.guarantee,
    label: "faulty:",
    call: async (request, options) => {
      // A full store still renews leases.
      if (refusal !== "QUOTA" || request.kind !== "leaseKeepAlive") throwIfRefused();
      return await send(() => keyspace.call(request, options), options);
    },
    run: async (procedure, args, options) => {
      throwIfRefused();
      return await send(() => keyspace.run(procedure, args, options), options);
    },
    watch,
    status: () => keyspace.status(),
    observe: (listener) => keyspace.observe(listener),
    close: async () => watches.abort(errorOf("CLOSED")),
  };
  const identity = { service: "faulty", host: "virtual", pid: 0 };
  const q = new Quorate(faulty, { identity, sessionTtlMs: 10_000, clock, entropy, logger });
  return {
    q,
    get refused() {
      return refused;
    },
    refuse: (code) => void (refusal = code),
    endWatches: (code) => {
      watches.abort(errorOf(code));
      watches = new AbortController();
    },
    hang: () => void (hung ??= new Promise((resolve) => (resume = resolve))),
    heal: () => {
      refusal = hung = undefined;
      resume();
    },
    [Symbol.asyncDispose]: () => q.close(),
  };
}
