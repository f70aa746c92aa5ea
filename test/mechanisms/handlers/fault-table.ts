/**
 * The fault table for every primitive that runs a handler. Each row has one piece of work, and one
 * worker that reaches a real backend through a proxy.
 *
 * By default, the long tier runs all rows, and the other tiers run each fault at one length.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import {
  connect,
  type ConnectOptions,
  type Quorate,
  QuorateError,
} from "../../../src/sdk/index.ts";
import { isLong } from "../../support/effort.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { SUBJECTS } from "../tables.ts";
import {
  type Fault,
  FAULTS,
  LENGTHS,
  MOMENTS,
  NON_ERRORS,
  type RowKind,
  UNSTORABLE,
} from "./rows.ts";
import type { Handler, Settings, Subject } from "./subjects.ts";

export interface TableBackend {
  /** A connection that no fault affects. */
  readonly q: Quorate;
  /** Connects a worker. Default: `connect`. */
  readonly connect?: (url: string, options: ConnectOptions) => Promise<Quorate>;
  /** Returns the URL for the workers of a row. */
  urlFor(row: string): Promise<string>;
  /** Allows or refuses the logins of a row's workers, which connect through `proxy`. */
  allowLogin(row: string, isAllowed: boolean, proxy: TcpProxy): Promise<unknown>;
  close(): Promise<void>;
}

const CLAIM_MS = 1_000;
const never = new Promise<never>(() => {});
let lastRow = 0;

/** One row's worker, and what its handler did. */
class Row {
  /** The attempt number of each call of the handler. */
  readonly runs: number[] = [];
  readonly stop = new AbortController();
  settings: Settings = { name: `row${++lastRow}`, claimMs: CLAIM_MS };
  readonly #backend: TableBackend;
  readonly #subject: Subject;
  readonly #cleanups: (() => unknown)[] = [];
  #url: string | undefined;

  constructor(backend: TableBackend, subject: Subject) {
    [this.#backend, this.#subject] = [backend, subject];
  }

  async startWorker(handler: Handler, drainMs?: number) {
    const proxy = await TcpProxy.start(
      (this.#url ??= await this.#backend.urlFor(this.settings.name)),
    );
    // The worker of a topic holds its partitions with its session, and has no other claim.
    const q = await (this.#backend.connect ?? connect)(proxy.url, { sessionTtlMs: CLAIM_MS });
    const recorded: Handler = (work) => {
      this.runs.push(work.attempt);
      return handler(work);
    };
    const options = { signal: this.stop.signal, drainMs };
    const done = this.#subject.work(q, this.settings, recorded, options);
    const worker = { q, proxy, done, isRunning: true };
    done.finally(() => (worker.isRunning = false)).catch(() => {});
    this.#cleanups.push(() => q.close().finally(() => proxy.close()));
    // A worker ends if it is refused before its first reply. The second check follows that reply.
    for (const via of [this.#backend.q, q])
      await this.#until("the worker", () => this.#subject.isReady(via, this.settings));
    return worker;
  }

  submit(): Promise<unknown> {
    return this.#subject.submit(this.#backend.q, this.settings);
  }

  async cancel(): Promise<boolean | undefined> {
    return await this.#subject.cancel?.(this.#backend.q, this.settings);
  }

  async untilEnded(): Promise<void> {
    await this.#until("the end", () => this.#subject.hasEnded(this.#backend.q, this.settings));
  }

  async untilStarted(): Promise<void> {
    await this.#until("the handler", () => Promise.resolve(this.runs.length > 0));
  }

  /** Begins a fault. `over` resolves when the backend works again. */
  async begin(fault: Fault, proxy: TcpProxy, forMs: number) {
    const allow = async (isAllowed: boolean): Promise<void> => {
      if (fault === "refuses logins")
        await this.#backend.allowLogin(this.settings.name, isAllowed, proxy);
    };
    await allow(false);
    proxy.set(fault === "hangs" ? "hung" : "away");
    if (fault === "refuses logins") proxy.set("up");
    const over = setTimeout(forMs).then(async () => {
      await allow(true);
      proxy.set("up");
    });
    return { over };
  }

  async end(): Promise<void> {
    this.stop.abort();
    await Promise.all(this.#cleanups.map(async (each) => await each()));
  }

  async #until(what: string, holds: () => Promise<boolean>): Promise<void> {
    const slowly = async (): Promise<boolean> => (await holds()) || (await setTimeout(100, false));
    await until(slowly, () => `${what}; attempts so far: ${this.runs.join()}`, 90_000);
  }
}

type RowTest = (title: string, body: (row: Row) => Promise<void>) => void;

const ROWS: Record<RowKind, (test: RowTest, subject: Subject, hasAllLengths: boolean) => void> = {
  outage: outageRows,
  blocks: blockingRows,
  throws: throwingRows,
  result: resultRows,
  hangs: hangingRows,
  dies: dyingRows,
  shutdown: shutdownRows,
  cancel: cancelRows,
};

export function faultTable(
  title: string,
  open: () => Promise<TableBackend>,
  skip: string | false = false,
  hasAllLengths: boolean = isLong,
): void {
  describe(`handlers on ${title}`, { skip, concurrency: 12 }, () => {
    let backend: TableBackend;
    before(async () => void (backend = await open()));
    after(() => backend.close());
    for (const [name, subject] of Object.entries(SUBJECTS)) {
      const row: RowTest = (what, body) =>
        void test(what.replace(/] (?!\[)/, `] ${name}: `), async () => {
          const made = new Row(backend, subject);
          await body(made).finally(() => made.end());
        });
      for (const rows of Object.values(ROWS)) rows(row, subject, hasAllLengths);
    }
  });
}

function outageRows(test: RowTest, _: Subject, hasAllLengths: boolean): void {
  for (const fault of FAULTS)
    for (const length of hasAllLengths ? LENGTHS : [1.5])
      for (const moment of MOMENTS)
        test(`[WRK-1] [WRK-2] work runs once if the backend ${fault} for ${length} claims, ${moment} the handler`, async (row) => {
          let over: Promise<void> | undefined;
          const begin = async (): Promise<void> => {
            over ??= (await row.begin(fault, worker.proxy, length * CLAIM_MS)).over;
          };
          const worker = await row.startWorker(async () => {
            await begin();
            if (moment === "during") await over;
          });
          if (moment === "before") await begin();
          await row.submit();
          await Promise.race([row.untilEnded(), worker.done]);
          await over;
          assert.equal(row.runs.length, 1);
          assert.ok(worker.isRunning, "the worker has ended");
          row.stop.abort();
          await worker.done;
        });
}

async function runs(row: Row, handler: Handler): Promise<number> {
  const { done } = await row.startWorker(handler);
  await row.submit();
  await row.untilEnded();
  row.stop.abort();
  await done;
  return row.runs.length;
}

function blockingRows(test: RowTest): void {
  test("[WRK-1] a handler that blocks the process for longer than its claim runs once", async (row) => {
    const block = (): void =>
      void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1.5 * CLAIM_MS);
    assert.equal(await runs(row, block), 1);
  });
}

function throwingRows(test: RowTest): void {
  test("[WRK-9] a handler that throws something other than an error is retried", async (row) => {
    const thrown = [...NON_ERRORS];
    const handler = (): Promise<void> =>
      thrown.length > 0 ? Promise.reject(thrown.pop()) : Promise.resolve();
    assert.equal(await runs(row, handler), 3);
  });
}

function resultRows(test: RowTest): void {
  for (const [what, result] of UNSTORABLE)
    test(`[WRK-3] work whose result ${what} is not repeated`, async (row) => {
      assert.equal(await runs(row, () => result), 1);
    });
}

function hangingRows(test: RowTest, { hasTimeout }: Subject): void {
  if (hasTimeout)
    test("[WRK-9] a handler that hangs times out, and the next attempt follows", async (row) => {
      // The attempt waits five more claims for the handler.
      row.settings = { ...row.settings, timeoutMs: CLAIM_MS / 2 };
      assert.equal(await runs(row, () => (row.runs.length === 1 ? never : undefined)), 2);
    });
}

function dyingRows(test: RowTest): void {
  test("[WRK-5] another process repeats the work of a process that died in its handler", async (row) => {
    let reason: unknown;
    const dying = await row.startWorker(async ({ signal }) => {
      // To the backend, a process that is cut off for good is dead.
      dying.proxy.set("away");
      await row.untilEnded();
      reason = signal.reason;
      dying.proxy.set("up");
    });
    await row.submit();
    await row.untilStarted();
    await row.startWorker(() => {});
    await row.untilEnded();
    row.stop.abort();
    await dying.done;
    assert.equal(row.runs.length, 2);
    assert.ok(QuorateError.is(reason, "LOST"));
  });
}

function shutdownRows(test: RowTest): void {
  for (const moment of MOMENTS)
    test(`[WRK-7] work completes once if the connection closes ${moment} the handler`, async (row) => {
      let completed = 0;
      let closed: Promise<void> | undefined;
      const first = await row.startWorker(async ({ signal }) => {
        closed = first.q.close({ drainMs: 0 });
        if (moment === "during" && !signal.aborted) await once(signal, "abort");
        if (moment === "during") signal.throwIfAborted();
        completed++;
      });
      if (moment === "before") await first.q.close();
      await row.submit();
      await first.done;
      await closed;
      await row.startWorker(() => void completed++);
      await row.untilEnded();
      assert.deepEqual([completed, row.runs.length], [1, moment === "during" ? 2 : 1]);
    });

  test("[WRK-7] a stopped worker lets its handler finish, and stores the outcome", async (row) => {
    let reason: unknown;
    const { done } = await row.startWorker(async ({ signal }) => {
      row.stop.abort();
      await setTimeout(50);
      reason = signal.reason;
    });
    await row.submit();
    await done;
    await row.untilEnded();
    assert.ok(reason === undefined || QuorateError.is(reason, "LOST"));
    assert.equal(row.runs.length, 1);
  });
}

function cancelRows(test: RowTest, subject: Subject): void {
  if (subject.cancel === undefined) return;
  test("[WRK-6] work that is cancelled before its handler never starts", async (row) => {
    await row.submit();
    assert.equal(await row.cancel(), false);
    const { done } = await row.startWorker(() => {});
    row.stop.abort();
    await done;
    assert.deepEqual(row.runs, []);
  });

  for (const moment of ["during", "right after"])
    test(`[WRK-6] work that is cancelled ${moment} its handler ends, and is not retried`, async (row) => {
      let started: boolean | undefined;
      await row.startWorker(async ({ signal }) => {
        started = await row.cancel();
        if (moment !== "during") return;
        await until(
          () => signal.aborted,
          () => "the signal",
        );
        throw new Error("stopped");
      });
      await row.submit();
      await row.untilEnded();
      assert.deepEqual([started, row.runs.length], [true, 1]);
    });
}
