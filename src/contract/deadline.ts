/**
 * Deadlines: stored calls of a procedure, each of which runs at its time.
 *
 * To set a deadline, a procedure writes a record `due/<time>/<object>` in its own transaction. The
 * record names the procedure to run. The leader fires the record once keyspace time has passed its
 * time. On etcd, PostgreSQL and Redis, the clients' deadline pollers fire it instead.
 *
 * Invariants:
 * - I1 One transaction deletes the record and runs its procedure. The procedure therefore runs
 *   exactly once, even if several pollers see the record.
 * - I2 Records sort by time, so a poller reads only the start of the index.
 * - I3 Each record stores its namespace, so one poller serves all namespaces.
 * - I4 Each record stores the permissions of its setter, unless they cover the whole namespace.
 * - I5 A record is small, because all namespaces share the index.
 * - I6 While a deadline keeps failing, a key `trouble/<object>` in its namespace says why.
 */
import { text, utf8, type Bytes } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import type { KeyRange } from "./auth.ts";
import { spendOnJson } from "./budget.ts";
import {
  procedure,
  type Procedure,
  type ProcedureName,
  type ProcedureSet,
  type Tx,
} from "./procedure.ts";
import { requireBytes } from "./validate.ts";

export const DEADLINE_PREFIX: Bytes = utf8("due/");
export const DEADLINE_END: Bytes = utf8("due0");
/** The name of the procedure that fires a stored deadline. See `fireDeadline`. */
export const FIRE_DEADLINE = "ordering/deadline/fire@1";
/** The maximum size of a record and its key, without the permissions that a server adds. */
export const DEADLINE_BYTES_MAX = 16_384;
/** The start of the keys that say why a deadline fails, after their namespace. */
export const TROUBLE_PREFIX = "trouble/";
const TIME_DIGITS = 16;
const OBJECT_AT = DEADLINE_PREFIX.length + TIME_DIGITS + 1;
/** A failing deadline renews its trouble at least every 30 s. */
const TROUBLE_MS = 65_000;
const NAMESPACE = /ns\/[^/]*\//y;
const NAMESPACE_DEPTH_MAX = 16;

/** The keys that a deadline may read and write. The ranges include the namespace prefix. */
export interface DeadlineScope {
  readonly read: readonly KeyRange[];
  readonly write: readonly KeyRange[];
}

/** A stored deadline: the procedure to run, and its arguments. */
export interface DeadlineRecord {
  readonly layout: 1;
  readonly procedure: string;
  readonly args: unknown;
  /** The namespace prefix for the procedure's keys, as a byte string. */
  readonly prefix: string;
  /** Absent if the procedure may read and write every key below `prefix`. */
  readonly scope?: DeadlineScope | undefined;
  /** The user who set the deadline, if its procedure has `needsUser`. */
  readonly user?: string | undefined;
}

/**
 * Returns the key of the deadline that fires for `object` at `atMs`. The time is in ms since 1970 and
 * is rounded down.
 */
export function deadlineKey(atMs: number, object: string): Bytes {
  const wholeMs = Math.min(Math.max(0, Math.floor(atMs)), Number.MAX_SAFE_INTEGER);
  const time = String(wholeMs).padStart(TIME_DIGITS, "0");
  return utf8(`due/${time}/${object}`);
}

/** Returns the time encoded in `key`, in ms since 1970. */
export function deadlineTime(key: Bytes): number {
  return Number(key.slice(DEADLINE_PREFIX.length, DEADLINE_PREFIX.length + TIME_DIGITS));
}

/** Returns the prefix of the primitive that the deadline belongs to, such as `ns/a/q/mail`. */
export function deadlineObject(key: string): string {
  return key
    .slice(OBJECT_AT)
    .split("/", 2 * namespacesOf(key as Bytes).length + 2)
    .join("/");
}

/** Returns the nested namespaces of the deadline's object, each as a segment such as `ns/a/`. */
export function namespacesOf(key: Bytes): readonly string[] {
  const segments: string[] = [];
  NAMESPACE.lastIndex = OBJECT_AT;
  for (let found; segments.length < NAMESPACE_DEPTH_MAX && (found = NAMESPACE.exec(key));)
    segments.push(found[0]);
  return segments;
}

/** Parses a stored deadline. Throws LAYOUT if its format is unknown. */
export function parseDeadline(key: Bytes, value: Bytes): DeadlineRecord {
  spendOnJson(value);
  const read: unknown = JSON.parse(text(value));
  const record = (typeof read === "object" && read !== null ? read : {}) as Partial<DeadlineRecord>;
  if (record.layout !== 1 || typeof record.procedure !== "string") {
    throw fail("LAYOUT", {
      object: `deadline ${text(key)}`,
      what: "was written in a layout that this version does not know",
      remedy: "Run the version that wrote it, or a newer one.",
    });
  }
  const { args, prefix = "", scope, user } = record;
  return { layout: 1, procedure: record.procedure, args, prefix, scope, user };
}

export type FireResult = "fired" | "gone" | "early";

export interface FireArgs {
  /** The key of the deadline to fire, as a byte string. */
  readonly key: string;
  readonly modRevision: number;
}

/**
 * Stores why the deadline `key` has failed, or deletes that note if there is no `why`. The note also
 * expires, because its writer may never learn that the deadline has fired or was cancelled.
 */
export const noteTrouble: Procedure<{ readonly key: string; readonly why?: string }, void> = {
  name: "ordering/deadline/trouble@1",
  isDeadline: true,
  contention: () => "due trouble",
  run: (tx, { key, why }) => {
    const namespace = namespacesOf(key as Bytes).join("");
    const note = (namespace + TROUBLE_PREFIX + key.slice(OBJECT_AT + namespace.length)) as Bytes;
    const before = tx.get(note);
    if (before !== undefined) tx.cancelDeadline(Number.parseInt(before.value) || 0, note);
    if (why === undefined) return tx.delete(note);
    const endsAt = Math.ceil(tx.now + TROUBLE_MS);
    tx.put(note, utf8(`${endsAt} ${why}`));
    tx.setDeadline(endsAt, note, noteTrouble, { key });
  },
};

/** Looks up a registered procedure, or the one that every backend has for deadlines. */
export function findProcedure(
  procedures: ProcedureSet,
  name: string,
): Procedure<never, unknown> | undefined {
  return name === noteTrouble.name ? noteTrouble : procedures.get(name);
}

/**
 * Returns the procedure that fires a stored deadline. In one transaction, it deletes the deadline and
 * runs the procedure that the deadline names. `confine` must limit the rest of the transaction to the
 * record's scope. Without it, a record that has a scope is refused.
 */
export function fireDeadline(
  procedures: ProcedureSet,
  confine: (key: Bytes, record: DeadlineRecord) => void = refuseScope,
): Procedure<FireArgs, FireResult> {
  return procedure(
    FIRE_DEADLINE,
    (tx, { key, modRevision }) => {
      const found = tx.get(key as Bytes);
      if (found === undefined || found.modRevision !== modRevision) return "gone";
      if (deadlineTime(found.key) > tx.now) return "early";
      const record = parseDeadline(found.key, found.value);
      const target = findProcedure(procedures, record.procedure);
      if (target === undefined) {
        throw fail("PROCEDURE_UNKNOWN", {
          object: `deadline ${text(found.key)}`,
          what: `names the procedure ${record.procedure}, which this version does not have`,
          remedy: "Run a version that has it; the record stays until then.",
        });
      }
      tx.delete(found.key);
      confine(found.key, record);
      target.run(withKeyPrefix(tx, record.prefix as Bytes), record.args as never);
      return "fired";
    },
    ({ key }) => key,
  );
}

function refuseScope(key: Bytes, { scope }: DeadlineRecord): void {
  if (scope === undefined) return;
  throw fail("PERMISSION_DENIED", {
    object: `deadline ${text(key)}`,
    what: "was set by a user with limited permissions, which only the server can enforce",
    remedy: "Let the server fire it.",
  });
}

/**
 * Returns a view of `tx` that adds `prefix` to every key. Deadlines are the exception:
 * they share one global index, and store the prefix in their value.
 */
export function withKeyPrefix(tx: Tx, prefix: Bytes): Tx {
  if (prefix === "") return tx;
  const strip = <K extends { readonly key: Bytes }>(kv: K): K => ({
    ...kv,
    key: kv.key.slice(prefix.length) as Bytes,
  });
  const within = (key: string): Bytes => (prefix + requireBytes(key, "key")) as Bytes;
  return {
    get: (key) => {
      const found = tx.get(within(key));
      return found === undefined ? undefined : strip(found);
    },
    range: (key, end, options) => tx.range(within(key), within(end), options).map(strip),
    byAge: (key, end, options) => tx.byAge(within(key), within(end), options).map(strip),
    put: (key, value, options) => tx.put(within(key), value, options),
    delete: (key) => tx.delete(within(key)),
    get now() {
      return tx.now;
    },
    get commitRevision() {
      return tx.commitRevision;
    },
    get tokenBase() {
      return tx.tokenBase;
    },
    get room() {
      return tx.room;
    },
    get readBytes() {
      return tx.readBytes;
    },
    skips: tx.skips,
    writeBytesMax: tx.writeBytesMax,
    conditionsMax: tx.conditionsMax,
    may: (access, key) => tx.may(access, within(key)),
    setDeadline: (atMs, object, target, args, below = "" as Bytes) =>
      tx.setDeadline(atMs, within(object), target, args, within(below)),
    cancelDeadline: (atMs, object) => tx.cancelDeadline(atMs, within(object)),
    atomically: (step) => tx.atomically(step),
    useReserve: (reserve) => tx.useReserve(reserve),
  };
}

/** Encodes a deadline that will run the procedure `target` with `args`. */
export function deadlineValue<A>(
  target: ProcedureName<A>,
  args: A,
  prefix: Bytes,
  scope: DeadlineScope | undefined,
  user?: string,
): Bytes {
  const record: DeadlineRecord = { layout: 1, procedure: target.name, args, prefix, scope, user };
  return utf8(JSON.stringify(record));
}
