/** Prepares what a conformance case needs and only the SDK can make, such as the steps of a saga. */
import { defineWindows } from "../../mechanisms/aggregation/windows/definition.ts";
import { defineSaga } from "../../mechanisms/agreement/saga/definition.ts";
import { steps } from "../../mechanisms/agreement/saga/steps.ts";
import { defineTopic } from "../../mechanisms/ordering/topic/definition.ts";
import type { Primitives } from "../../sdk/quorate.ts";

/**
 * `q` is in the namespace of the case, and `name` is its `$name`. Whatever the function starts must
 * stop when `signal` aborts. Steps refer to the result as `$setup`.
 */
export type Setup = (q: Primitives, name: string, signal: AbortSignal) => Promise<unknown>;

/**
 * Runs a worker with the steps `reserve`, the signal `go`, the pivot `ship`, and `notify`. Each step
 * has one attempt. `notify` fails as often as the run's input says in `failures`.
 */
const sagaWorker: Setup = async (q, name, signal) => {
  const definition = defineSaga<{ failures: number }>(name, { retry: { attempts: 1 } });
  const calls = new Map<string, number>();
  const list = steps(definition)
    .step("reserve", { run: () => "held", compensate: () => {} })
    .signal("go")
    .pivot("ship", { run: () => {} })
    .step("notify", {
      run: ({ id, input }) => {
        const earlier = calls.get(id) ?? 0;
        calls.set(id, earlier + 1);
        if (earlier < input.failures) throw new Error("the mail server is down");
      },
    });
  const { done } = q.saga(definition).work(list, { signal, onError: () => {} });
  // Ignore the error. If the worker fails, the steps of the case fail and report that.
  done.catch(() => {});
};

/** Runs a worker with the pivot `ship`, and `notify` for each number of the input. A negative one fails. */
const sagaItemsWorker: Setup = async (q, name, signal) => {
  const definition = defineSaga<number[]>(name, { retry: { attempts: 1 } });
  const list = steps(definition)
    .pivot("ship", { run: () => {} })
    .each("notify", {
      items: ({ input }) => input,
      concurrency: 1,
      run: ({ item }) => (item < 0 ? Promise.reject(new Error("no such user")) : item * 2),
    });
  const { done } = q.saga(definition).work(list, { signal, onError: () => {} });
  done.catch(() => {});
};

/** Leaves a transaction whose participant `db` has not applied the decision to commit. */
const transactionInDoubt: Setup = (q, name, signal) => {
  const db = {
    prepare: (_id: string, _work: string) => Promise.resolve(),
    commit: () => Promise.reject(new Error("the database is down")),
    abort: () => Promise.resolve(),
    prepared: () => Promise.resolve([]),
  };
  return q.twoPhase(name, { participants: { db } }).run({ db: "work" }, { signal });
};

/** Runs members at the addresses `a` and `b`. The first creates two shards, split at the key `m`. */
const shardOwners: Setup = async (q, name, signal) => {
  const shards = q.shards(name, { by: "key", boundaries: ["m"] });
  for (const address of ["a", "b"])
    shards.work(({ serve }) => serve(), { address, signal }).done.catch(() => {});
  for await (const { shards: all } of shards.watch({ signal }))
    if (new Set(all.flatMap(({ epoch, address }) => (epoch ? address : []))).size === 2) return;
};

/**
 * Creates a job that counts the events of the topic `name` per second. A payload is the event's time
 * in ms. `windowsWorker` also runs the job.
 */
function windowsSetup(runs: boolean): Setup {
  return async (q, name, signal) => {
    const definition = defineWindows(name, {
      source: defineTopic<number>(name),
      window: { type: "tumbling", sizeMs: 1_000 },
      time: (timeMs) => timeMs,
      delayMs: 0,
      aggregate: ({ count }) => ({ events: count() }),
    });
    await q.windows(definition).flush({ signal });
    if (runs)
      q.windows(definition)
        .work({ signal })
        .done.catch(() => {});
  };
}

export const SETUPS: Readonly<Record<string, Setup>> = {
  /** Holds the lock `name` as revocable, and ignores a revocation. */
  async revocableHolder(q, name, signal) {
    const held = await q.lock(name).acquire({ revocable: true, signal });
    signal.addEventListener("abort", () => void held.release());
  },
  /** Appends the update `a` to the document `name`, saves it as the version `one`, and compacts. */
  async documentWithVersion(q, name) {
    const [document, bytes] = [q.document(name), Uint8Array.of(97)];
    await document.append(bytes);
    await document.saveVersion("one", () => bytes);
    await document.compact(() => bytes);
  },
  sagaItemsWorker,
  sagaWorker,
  shardOwners,
  transactionInDoubt,
  windowsJob: windowsSetup(false),
  windowsWorker: windowsSetup(true),
};
