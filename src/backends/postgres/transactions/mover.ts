/**
 * Moves staged calls into the keyspace. Every client has a mover.
 *
 * Invariants:
 * I1 it reads the oldest rows that are there, never those after a position: a lower id may be committed later.
 * I2 two movers do no harm, since only one can delete a row. The loser pauses, so usually one does all the work.
 * I3 a row is set aside only for a fault of its own, never because PostgreSQL is in trouble.
 * I4 a prepared change is rolled back only if one snapshot shows its transaction as ended and no row for it.
 * I5 waiting for new rows does not keep the process alive.
 * I6 a caller of `awaitMoved` goes on after a read that began after its call, and after all earlier callers.
 * Cost: one read every 50 ms while this client stages or moves calls, otherwise two a second.
 */
import { fail, QuorateError } from "../../../base/errors.ts";
import { type CallOptions, type Keyspace, TIMEOUT_MS } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { because } from "../../../contract/pending.ts";
import type { Procedure, ProcedureSet } from "../../../contract/procedure.ts";
import type { Clock } from "../../../base/ports/clock.ts";
import { idle, sleep } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { SqlRow } from "../../../base/ports/sql.ts";
import { failureOf, isTransient } from "../errors.ts";
import { NOW_MS } from "./sql.ts";
import { asciiJson, moving, PENDING, PENDING_END, type StagedRow } from "./staged.ts";

const BUSY_LOOK_MS = 50;
const LOOK_MS = 500;
const BUSY_MS = 5_000;
const FIRST_POLL_MS = 4;
/** A lasting error is logged once in this time. */
const WARN_MS = 60_000;
const ROWS_MAX = 96;
/** A page takes no further row once it is this long. */
const PAGE_BYTES = 1 << 20;
/** During an upgrade, a call of an unknown procedure is left this long for a client that knows it. */
const UPGRADE_MS = 60_000;
/** Expired idempotency keys that one look deletes. */
const SWEPT_MAX = 2_000;
/**
 * As a serializable reader the mover could make users' transactions fail. And statistics usually show an empty table, so the
 * planner would read and sort a whole backlog for each page.
 */
const SETTINGS = `set transaction isolation level read committed;
  set local enable_seqscan = off; set local enable_bitmapscan = off; set local jit = off;`;

/** What is used of the backend. */
export interface SqlKeyspace extends Pick<Keyspace, "label" | "run" | "trouble"> {
  readonly schema: string;
  query(text: string, values?: readonly unknown[]): Promise<readonly SqlRow[]>;
}

export class Mover {
  readonly #keyspace: SqlKeyspace;
  readonly #procedures: ProcedureSet;
  readonly #move: Procedure<readonly StagedRow[], void>;
  readonly #clock: Clock;
  readonly #logger: CommitmentLayer["logger"];
  readonly #warnedAt = new Map<string, number>();
  /** Callers of `awaitMoved`, oldest first. */
  readonly #waiters = new Set<() => void>();
  #isPolling = false;
  #busyUntil = 0;
  #upkeepAt = 0;
  /** Aborted to look at once. */
  #pause = new AbortController();

  constructor(
    keyspace: SqlKeyspace,
    procedures: ProcedureSet,
    clock: Clock,
    logger: CommitmentLayer["logger"],
  ) {
    this.#logger = logger;
    this.#keyspace = keyspace;
    this.#procedures = procedures;
    this.#move = moving(procedures);
    this.#clock = clock;
  }

  /** Looks often for a while. */
  expectRows(): void {
    const now = this.#clock.monotonicMs();
    if (now >= this.#busyUntil) this.#pause.abort();
    this.#busyUntil = now + BUSY_MS;
  }

  async run(closing: AbortSignal): Promise<void> {
    while (!closing.aborted) {
      const pauseMs = await this.#look().catch((error: unknown) => {
        const isMovedByOther = QuorateError.is(error, "KEY_NOT_FOUND");
        if (!isMovedByOther && !closing.aborted)
          this.#warnRarely("staged calls cannot be moved", error);
        return LOOK_MS;
      });
      this.#pause = new AbortController();
      await sleep(idle(this.#clock), pauseMs, this.#pause.signal);
    }
  }

  /** Waits until the rows that are committed now have been moved or set aside, or until `closing` aborts. */
  async awaitMoved(options: CallOptions, closing: AbortSignal): Promise<void> {
    const { signal, timeoutMs = TIMEOUT_MS } = options;
    const over = new AbortController();
    const end = (): void => over.abort();
    const stops = [onAbort(signal, end), onAbort(closing, end)];
    if (timeoutMs !== Infinity) stops.push(this.#clock.after(timeoutMs, end));
    const isMoved = await new Promise<boolean>((resolve) => {
      if (closing.aborted || signal?.aborted === true) return resolve(false);
      const waiter = (): void => resolve(true);
      onAbort(over.signal, () => {
        this.#waiters.delete(waiter);
        resolve(false);
      });
      this.#waiters.add(waiter);
      if (!this.#isPolling) void this.#serveWaiters();
    });
    for (const stop of stops) stop();
    if (isMoved || closing.aborted) return;
    const { label: object, schema } = this.#keyspace;
    const what = `was still waiting for the calls of committed transactions${because(this.#keyspace.trouble?.())}`;
    const remedy = `Try again. The table ${schema}.staged lists them.`;
    const about = { object, what, remedy, outcome: "definite" } as const;
    throw fail(signal?.aborted === true ? "ABORTED" : "TIMEOUT", about, signal?.reason);
  }

  async #serveWaiters(): Promise<void> {
    this.#isPolling = true;
    while (this.#waiters.size > 0) {
      // Callers of one turn share the read.
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
      const served = [...this.#waiters];
      await this.#pollUntilMoved(() => served.some((each) => this.#waiters.has(each)));
      for (const waiter of served) if (this.#waiters.delete(waiter)) waiter();
    }
    this.#isPolling = false;
  }

  async #pollUntilMoved(isWanted: () => boolean): Promise<void> {
    // Later rows are left out, or steady traffic would never let it end.
    let bound = "";
    for (let pauseMs = FIRST_POLL_MS; isWanted(); pauseMs = Math.min(2 * pauseMs, BUSY_LOOK_MS)) {
      const sql = `${SETTINGS} select id::text as last from ${this.#keyspace.schema}.staged
        where error is null ${bound} order by id desc limit 1`;
      const rows = await this.#keyspace.query(sql).catch(() => undefined);
      if (rows?.length === 0) return;
      if (rows !== undefined) bound = `and id <= ${String(rows[0]?.["last"])}`;
      this.#pause.abort();
      await sleep(this.#clock, pauseMs);
    }
  }

  #warnRarely(what: string, error: unknown): void {
    const now = this.#clock.monotonicMs();
    if (now < (this.#warnedAt.get(what) ?? -Infinity) + WARN_MS) return;
    this.#warnedAt.set(what, now);
    this.#warn(what, error);
  }

  #warn(what: string, error: unknown): void {
    const known = QuorateError.is(error)
      ? error
      : new QuorateError(failureOf(error, "PostgreSQL", "definite"));
    try {
      this.#logger?.warn(`${this.#keyspace.label}: ${what}: ${known.message}`);
    } catch {
      // A broken logger must not stop the mover.
    }
  }

  /** Moves one page. Returns how long to pause. */
  async #look(): Promise<number> {
    const page = (await this.#readPage()) as readonly (SqlRow & StagedRow)[];
    const unknown = page.findIndex(
      ({ procedure, recent }) =>
        recent === "true" && procedure !== null && !this.#procedures.has(procedure),
    );
    const rows = unknown < 0 ? page : page.slice(0, unknown);
    if (rows.length > 0) {
      await this.#moveAll(rows);
      this.expectRows();
    }
    if (rows.length === ROWS_MAX) return 0;
    return this.#clock.monotonicMs() < this.#busyUntil ? BUSY_LOOK_MS : LOOK_MS;
  }

  /** Upkeep shares the round trip when it is due. If it fails, the page is read without it. */
  #readPage(): Promise<readonly SqlRow[]> {
    const { schema } = this.#keyspace;
    const read = (upkeep = ""): Promise<readonly SqlRow[]> =>
      this.#keyspace.query(`${SETTINGS} ${upkeep} ${pageSql(schema)}`);
    const now = this.#clock.monotonicMs();
    if (now < this.#upkeepAt) return read();
    this.#upkeepAt = now + LOOK_MS;
    return read(upkeepSql(schema)).catch((error: unknown) => {
      if (isTransient(error)) throw error;
      this.#warnRarely("cleaning up after transactions has failed", error);
      return read();
    });
  }

  /** Halves what one commit refuses, until the row at fault is alone. */
  async #moveAll(rows: readonly StagedRow[]): Promise<void> {
    try {
      await this.#keyspace.run(this.#move, rows);
    } catch (error) {
      if (!isFaultOfRows(error)) throw error;
      if (rows.length > 1) {
        await this.#moveAll(rows.slice(0, rows.length >> 1));
        return await this.#moveAll(rows.slice(rows.length >> 1));
      }
      const sql = `update ${this.#keyspace.schema}.staged set error = $1 where id = $2`;
      await this.#keyspace.query(sql, [asciiJson(error.message), rows[0]?.id]);
      this.#warn(`staged row ${rows[0]?.id} is set aside`, error);
    }
  }
}

function isFaultOfRows(error: unknown): error is QuorateError {
  const codes = ["INVALID", "TOO_LARGE", "TOO_MANY_OPERATIONS", "LEASE_NOT_FOUND"] as const;
  return codes.some((code) => QuorateError.is(error, code));
}

function pageSql(schema: string): string {
  return `select id::text, procedure, call, pending, (at > ${NOW_MS} - ${UPGRADE_MS})::text as recent from (
    select *, sum(octet_length(call)) over (order by id) - octet_length(call) as bytes_before
    from (select * from ${schema}.staged where error is null order by id limit ${ROWS_MAX}) oldest
  ) page where bytes_before < ${PAGE_BYTES} order by page.id`;
}

/**
 * Stages the rollback of prepared changes, and deletes expired idempotency keys. `pg_xact_status` would not do: it says
 * "committed" after a rollback to a savepoint.
 */
function upkeepSql(schema: string): string {
  return `insert into ${schema}.staged (call, pending)
    select 'onRollback', encode(key, 'escape') from ${schema}.keys
    where key >= '${PENDING}' and key < '${PENDING_END}'
      and pg_visible_in_snapshot(substring(encode(value, 'escape') from '^[0-9]{1,18}')::xid8, pg_current_snapshot())
      and not exists (select from ${schema}.staged where pending = encode(key, 'escape'));
  delete from ${schema}.once where key = any (array(
    select key from ${schema}.once where expires <= ${NOW_MS} order by expires limit ${SWEPT_MAX} for update skip locked
  ));`;
}
