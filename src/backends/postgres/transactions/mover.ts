/**
 * Users' SQL transactions record procedure calls as rows of the table `staged`. The mover runs
 * these calls on the keyspace and deletes their rows. Every client has a mover.
 *
 * Invariants:
 * - I1 The mover always reads the oldest rows of an object, because rows can be committed out of id
 *   order. Objects take turns, so the backlog of one does not delay the others.
 * - I2 Concurrent movers are safe, because only one can delete a row. The loser pauses, so one
 *   mover usually does all the work.
 * - I3 A row is set aside (marked as failed) only if the row itself causes the error, never because
 *   PostgreSQL is failing. A client with other procedures, such as a newer release, tries it again.
 * - I4 The mover rolls back a prepared change only if the user's transaction has ended and left no
 *   staged row. Both facts must come from the same snapshot.
 * - I5 Waiting for new rows does not keep the process alive.
 * - I6 A lane is the rows of one tenant in one object. The marks of such a row are hashes of its
 *   tenant, id and key. While a backlog has lanes, every second page reads the oldest rows of each
 *   lane, and the other pages follow I1. A row never overtakes a row of its object that shares a
 *   mark with it or has no lane.
 *
 * Cost: one read every 50 ms while this client stages or moves calls, otherwise two per second.
 * None while the client is idle.
 */
import { utf8 } from "../../../base/bytes.ts";
import { crc32c } from "../../../base/crc32c.ts";
import { QuorateError } from "../../../base/errors.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { asciiJson } from "../../../contract/json-data.ts";
import type { Procedure, ProcedureSet } from "../../../contract/procedure.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { idle, sleep, type Clock } from "../../../base/ports/clock.ts";
import type { Entropy } from "../../../base/ports/entropy.ts";
import type { SqlRow } from "../../../base/ports/sql.ts";
import { DATA } from "../connection.ts";
import { failureOf, isCancelled, isTransient } from "../errors.ts";
import { HALVES, isMovableSql, NOW_MS } from "./sql.ts";
import { createMoveProcedure, PENDING, PENDING_END, type StagedRow } from "./staged.ts";

const BUSY_POLL_MS = 50;
const IDLE_POLL_MS = 500;
const BUSY_MS = 5_000;
const AFTER_ERROR = { minMs: IDLE_POLL_MS };
/** The minimum interval between warnings about a persistent error. */
const WARN_MS = 60_000;
const ROWS_MAX = 96;
/** After a slower commit, the next has half as many rows. This leaves time for the calls of workers. */
const SLOW_MOVE_MS = 500;
const COMMIT_ROWS_MIN = 16;
/**
 * If another mover took the rows first, this mover pauses for `factor` times the duration of its
 * attempt. Failed attempts could otherwise overload a slow executor.
 */
const LOSER_PAUSE = { factor: 10, maxMs: 5_000 };
/** No more rows are added to a page once it reaches this size. */
const PAGE_BYTES = 1 << 20;
/**
 * How long a call to an unknown procedure holds up its object before it is set aside. During an
 * upgrade, a newer client can then run them all in order.
 */
const UPGRADE_MS = 60_000;
/** The maximum number of expired message ids and locks that one cleanup deletes. */
const CLEANUP_KEYS_MAX = 2_000;
/**
 * Settings for reading the table `staged`. They select read committed, because serializable reads
 * could make users' transactions fail. They also force index scans. The statistics usually show an
 * empty table, so the planner would otherwise read and sort the whole backlog for each page.
 */
const SETTINGS = `set transaction isolation level read committed;
  set local enable_seqscan = off; set local enable_bitmapscan = off; set local jit = off;`;

/** The backend methods needed to read and run the calls in the table `staged`. */
interface SqlKeyspace extends Pick<Keyspace, "label" | "run" | "status"> {
  readonly schema: string;
  query(text: string, json?: string): Promise<readonly SqlRow[]>;
}

/** The column whose values take turns in a page. */
type Turns = "object" | "lane";

interface PageRow extends StagedRow {
  /** The row's object or lane. */
  readonly owner: string;
  readonly lane: string | null;
  /** "true" if the row must wait for one outside its lane. */
  readonly blocked: string | null;
  /** The row's position among those of its owner, from 1. */
  readonly place: string;
  readonly recent: string;
}

interface MoverOptions {
  readonly procedures: ProcedureSet;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger?: CommitmentLayer["logger"];
}

export class Mover {
  readonly move: Procedure<readonly StagedRow[], void>;
  /** Identifies the set of procedures that this client can run. */
  readonly release: number;
  readonly #keyspace: SqlKeyspace;
  readonly #options: MoverOptions;
  readonly #clock: Clock;
  readonly #warnedAt = new Map<string, number>();
  #busyUntil = 0;
  #cleanupAt = 0;
  #commitRows = ROWS_MAX;
  /** The last owner of a page that had no room for all owners. The next page begins after it. */
  readonly #after: { [By in Turns]?: string | undefined } = {};
  #turns: Turns = "object";
  /** Aborting this controller wakes the poll loop immediately. */
  #pause = new AbortController();

  constructor(keyspace: SqlKeyspace, options: MoverOptions) {
    const { procedures, clock } = options;
    this.#keyspace = keyspace;
    this.#options = options;
    this.#clock = clock;
    this.release = crc32c(utf8([...procedures.keys()].sort().join()));
    this.move = createMoveProcedure(procedures, this.release);
  }

  /** Switches to fast polling for the next `BUSY_MS`. */
  expectRows(): void {
    const now = this.#clock.monotonicMs();
    if (now >= this.#busyUntil) this.#pause.abort();
    this.#busyUntil = now + BUSY_MS;
  }

  /** Moves rows until `signal` aborts. Calls `onMoved` before each pause, even after an error. */
  async run(signal: AbortSignal, onMoved: () => void): Promise<void> {
    const backoff = new Backoff(this.#options, AFTER_ERROR);
    while (!signal.aborted) {
      const beganAt = this.#clock.monotonicMs();
      let pauseMs: number;
      try {
        pauseMs = await this.#movePage();
        backoff.reset();
      } catch (error) {
        const isMovedByOther = QuorateError.is(error, "KEY_NOT_FOUND");
        pauseMs = isMovedByOther
          ? loserPauseMs(this.#clock.monotonicMs() - beganAt)
          : backoff.nextMs();
        if (!isMovedByOther && !signal.aborted && !this.#isOutage(error))
          this.#warnThrottled("cannot fetch calls that were made in SQL transactions", error);
      }
      if (pauseMs > 0) onMoved();
      this.#pause = new AbortController();
      await sleep(idle(this.#clock), pauseMs, this.#pause.signal);
    }
  }

  /** Reads the next page now. */
  wake(): void {
    this.#pause.abort();
  }

  /** Reports whether `error` comes from an outage, which the connection logs once for all its work. */
  #isOutage(error: unknown): boolean {
    if (this.#keyspace.status().error !== undefined) return true;
    return !QuorateError.is(error) && isTransient(error);
  }

  #warnThrottled(what: string, error: unknown): void {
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
      this.#options.logger?.warn(`${this.#keyspace.label}: ${what}: ${known.message}`);
    } catch {
      // A logger that throws must not stop the poll loop.
    }
  }

  /**
   * Runs one page of calls from the table `staged`. Returns the delay before the next poll, in ms.
   */
  async #movePage(): Promise<number> {
    const by = this.#turns;
    const page = (await this.#readPage(by)) as readonly (SqlRow & PageRow)[];
    const heldUp = new Set<string>();
    const rows: StagedRow[] = [];
    for (const { id, procedure, call, pending, owner, recent, blocked } of page) {
      if (blocked === "true") heldUp.add(owner);
      if (recent === "true" && procedure !== null && !this.#options.procedures.has(procedure))
        heldUp.add(owner);
      if (!heldUp.has(owner)) rows.push({ id, procedure, call, pending });
    }
    if (rows.length > 0) {
      await this.#moveInParts(rows.sort((a, b) => Number(a.id) - Number(b.id)));
      this.expectRows();
    }
    const bytes = page.reduce((sum, { call }) => sum + utf8(call).length, 0);
    const [last, isFull] = [page.at(-1), page.length === ROWS_MAX || bytes >= PAGE_BYTES];
    const mayHaveMore = isFull || this.#after[by] !== undefined;
    this.#after[by] = isFull && last?.place === "1" ? last.owner : undefined;
    const hasBacklog = by === "object" && (isFull || heldUp.size > 0);
    this.#turns = hasBacklog && page.some(({ lane }) => lane !== null) ? "lane" : "object";
    if (by === "lane" || this.#after[by] !== undefined || (mayHaveMore && rows.length > 0))
      return 0;
    return this.#clock.monotonicMs() < this.#busyUntil ? BUSY_POLL_MS : IDLE_POLL_MS;
  }

  /**
   * Reads the next page. If cleanup is due, it runs in the same round trip. If cleanup fails, the
   * read is retried alone.
   */
  #readPage(by: Turns): Promise<readonly SqlRow[]> {
    const { schema } = this.#keyspace;
    const page = pageSql(schema, this.release, by, this.#after[by] !== undefined);
    const after = this.#after[by] === undefined ? undefined : JSON.stringify(this.#after[by]);
    const read = (cleanup = ""): Promise<readonly SqlRow[]> =>
      this.#keyspace.query(`${SETTINGS} ${cleanup} ${page}`, after);
    const now = this.#clock.monotonicMs();
    if (now < this.#cleanupAt) return read();
    this.#cleanupAt = now + IDLE_POLL_MS;
    return read(cleanupSql(schema)).catch((error: unknown) => {
      if (isTransient(error) && !isCancelled(error)) throw error;
      if (!isCancelled(error)) this.#warnThrottled("cleaning up after transactions failed", error);
      return read();
    });
  }

  async #moveInParts(rows: readonly StagedRow[]): Promise<void> {
    for (const left = [...rows]; left.length > 0;) {
      const beganAt = this.#clock.monotonicMs();
      await this.#moveAll(left.splice(0, this.#commitRows)).finally(() => {
        const isSlow = this.#clock.monotonicMs() - beganAt > SLOW_MOVE_MS;
        const next = isSlow ? this.#commitRows >> 1 : this.#commitRows + COMMIT_ROWS_MIN;
        this.#commitRows = Math.max(COMMIT_ROWS_MIN, Math.min(next, ROWS_MAX));
      });
    }
  }

  /**
   * Runs the calls in `rows` in one commit. If a row causes an error, bisects the batch to find
   * that row and marks it as failed.
   */
  async #moveAll(rows: readonly StagedRow[]): Promise<void> {
    try {
      await this.#keyspace.run(this.move, rows);
    } catch (error) {
      if (!isCausedByRow(error)) throw error;
      if (rows.length > 1) {
        await this.#moveAll(rows.slice(0, rows.length >> 1));
        return await this.#moveAll(rows.slice(rows.length >> 1));
      }
      // Another release may know the procedure or the layout. Any other refusal waits for an operator.
      const isKnown = this.#options.procedures.has(rows[0]?.procedure ?? "");
      const isFinal = isKnown && error.details["cause"] !== "LAYOUT";
      const refusedBy = isFinal ? "null" : `refused_by || ${this.release}::bigint`;
      const update = `update ${this.#keyspace.schema}.staged
        set error = ${DATA}::json #>> '{}', refused_by = ${refusedBy} where id = ${rows[0]?.id}`;
      await this.#keyspace.query(update, JSON.stringify(asciiJson(error.message)));
      this.#warn(`staged row ${rows[0]?.id} is set aside`, error);
    }
  }
}

function loserPauseMs(attemptMs: number): number {
  return Math.max(IDLE_POLL_MS, Math.min(LOSER_PAUSE.factor * attemptMs, LOSER_PAUSE.maxMs));
}

function isCausedByRow(error: unknown): error is QuorateError {
  const codes = ["INVALID", "TOO_LARGE", "TOO_MANY_OPERATIONS", "LEASE_NOT_FOUND"] as const;
  return codes.some((code) => QuorateError.is(error, code));
}

/**
 * Selects the first row of each owner, then the second of each, and so on. The recursion skips
 * through the index from one owner to the next, so the cost does not grow with the backlog.
 */
export function pageSql(schema: string, release: number, by: Turns, isAfterData: boolean): string {
  const movable = `${schema}.staged where ${isMovableSql(`${release}`)}`;
  const indexes = (by === "lane" ? ["lane <> ''"] : HALVES).map((is) => `${movable} and ${is}`);
  const start = isAfterData ? `and ${by} > (${DATA}::json #>> '{}')` : "";
  const first = (bound: string): string =>
    `least(${indexes.map((rows) => `(select ${by} from ${rows} ${bound} order by ${by} limit 1)`).join()})`;
  const oldest = (rows: string): string => `(select * from ${rows} and ${by} between name and name
    order by ${by}, id limit ${ROWS_MAX + 1} - (select count(*) from owners))`;
  // Check only the nearest earlier row. If that row is in the same lane, it is checked in turn.
  const follows = (column: string, index = `${column} <> ''`): string =>
    `(select lane is distinct from page.lane from ${movable} and ${index} and ${column} >= page.${column}
      and (${column}, id) < (page.${column}, page.id) order by ${column} desc, id desc limit 1)`;
  const isBlocked = `${follows("object", "lane is null")} or ${follows("id_mark")} or ${follows("key_mark")}`;
  return `with recursive walk (name) as (
    select ${first(start)} union all select ${first(`and ${by} > name`)} from walk where name is not null
  ), owners as (select name from walk where name is not null limit ${ROWS_MAX})
  select id::text, procedure, call, pending, ${by} as owner, lane, (${by === "lane" && isBlocked})::text as blocked,
    place::text, (at > ${NOW_MS} - ${UPGRADE_MS})::text as recent from (
    select *, sum(octet_length(call)) over (order by place, ${by}) - octet_length(call) as bytes_before from (
      select oldest.* from owners, lateral (
        select *, row_number() over (order by id) as place from (${indexes.map(oldest).join(" union all ")}) own
      ) oldest order by place, ${by} limit ${ROWS_MAX}
    ) turns
  ) page where bytes_before < ${PAGE_BYTES} order by page.place, ${by}`;
}

/**
 * Returns the cleanup SQL. It deletes expired message ids and locks. It also queues a rollback for each
 * keyspace change that a user's transaction prepared but never committed. The SQL cannot use
 * `pg_xact_status`, which reports "committed" even after a rollback to a savepoint.
 *
 * A transaction has ended unless the snapshot lists it as running. Its id is below the snapshot's
 * `xmax`, because the commit that wrote the pending key began later. A higher id comes from the
 * restored dump of another server, and has ended too.
 *
 * Rows of `once` are deleted by `ctid`. That spares a row that was changed since the snapshot, whose
 * new staged call this statement cannot see.
 */
function cleanupSql(schema: string): string {
  const isServing = `(select ${schema}.is_serving(move_phase) from ${schema}.meta)`;
  return `insert into ${schema}.staged (call, pending)
    select 'onRollback', encode(key, 'escape') from ${schema}.keys
    where ${isServing} and key >= '${PENDING}' and key < '${PENDING_END}'
      and substring(encode(value, 'escape') from '^[0-9]{1,18}')::xid8 <> all (array(select pg_snapshot_xip(pg_current_snapshot())))
      and encode(value, 'escape') ~ '^[0-9]'
      and not exists (select from ${schema}.staged where pending = encode(key, 'escape'));
  delete from ${schema}.once where ctid = any (array(
    select ctid from ${schema}.once o where ${isServing} and expires <= ${NOW_MS}
      and not exists (select from ${schema}.staged where id = o.staged)
    order by expires limit ${CLEANUP_KEYS_MAX} for update skip locked
  ));`;
}
