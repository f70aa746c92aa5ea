/** Finds what a target cannot hold, and what changes for the user. It does no I/O. */
import { KEY_BYTES_MAX } from "../../backends/postgres/read-sql.ts";
import { type Bytes, printable } from "../../base/bytes.ts";
import { plural } from "../../base/plural.ts";
import { unmetRequirements } from "../../contract/guarantee.ts";
import { MOVE_PAGE_BYTES } from "../../contract/move.ts";
import { VERSION_OVERHEAD_BYTES } from "../../store/keyspace/versions.ts";
import { REQUEST_FRAME_BYTES_MAX } from "../../wire/native/messages.ts";
import type { Facts, SideKind } from "./side.ts";
import type { Survey } from "./survey.ts";

export interface Finding {
  /** If false, the move may go ahead. */
  readonly refuses: boolean;
  readonly what: string;
  readonly remedy: string;
}

/** A store refuses new data beyond this share of its quota. */
const DATA_SHARE = 0.85;
/** A session's safety margin, at its default TTL. */
const CLOCK_DIFFERENCE_MS_MAX = 1_000;
/** The maximum size of a key and its value. The rest of the page must fit in the same request. */
const ENTRY_BYTES_MAX = REQUEST_FRAME_BYTES_MAX - 2 * MOVE_PAGE_BYTES;

export function findingsOf(data: Survey, from: Facts, to: Facts, kind: SideKind): Finding[] {
  // An export file can hold any record, so these findings only warn. The user needs the warning
  // now, because a record that the import would refuse cannot be deleted after the export.
  const ofSome = [...ofRecords(data, kind)].map((it) => ({ ...it, refuses: kind !== "export" }));
  const found = [...ofSize(data, to), ...ofSome];
  const warn = (what: string, remedy: string): unknown =>
    found.push({ refuses: false, what, remedy });
  found.push(...ofClocks(from, to));
  if (from.guarantee !== undefined && to.guarantee !== undefined)
    for (const aspect of unmetRequirements(to.guarantee, from.guarantee))
      warn(
        `the target's ${aspect} is "${to.guarantee[aspect]}", which is weaker than "${from.guarantee[aspect]}"`,
        aspect === "consistency"
          ? `Primitives throw GUARANTEE there, unless your programs have accept=${to.guarantee.consistency} in the URL or in connect().`
          : "Check that this is enough.",
      );
  if (from.usersAndRoles > 0)
    warn(
      `${plural(from.usersAndRoles, "user or role does", "users and roles do")} not come along`,
      "Set up access to the target before its clients connect.",
    );
  if (data.leasedKeys > 0)
    warn(
      `${plural(data.leasedKeys, "key belongs", "keys belong")} to leases of over a minute, which start again in the target`,
      "To free what they hold sooner, use quorate lease revoke.",
    );
  return found;
}

const refusal = (what: string, remedy: string): Finding => ({ refuses: true, what, remedy });
const shown = (key: Bytes): string => printable(key.slice(0, 80) as Bytes);

function* ofSize(data: Survey, { quotaBytes }: Facts): Generator<Finding> {
  const needed = Math.ceil((data.bytes + data.keys * VERSION_OVERHEAD_BYTES) / DATA_SHARE);
  if (quotaBytes > 0 && needed > quotaBytes)
    yield refusal(
      `the data needs a quota of ${needed} bytes, and the target has ${quotaBytes}`,
      "Give the target more room, or delete data first.",
    );
  const { largest } = data;
  if (largest.bytes > ENTRY_BYTES_MAX)
    yield refusal(
      `the key ${shown(largest.key)} has ${largest.bytes} bytes with its value, and a move takes ${ENTRY_BYTES_MAX}`,
      "Delete the key, or the object that it belongs to.",
    );
}

/** Finds what only some backends can take. */
function* ofRecords(data: Survey, kind: SideKind): Generator<Finding> {
  const [{ once, staged }, { longestKey }] = [data.rows, data];
  if ((kind === "postgres" || kind === "export") && longestKey.length > KEY_BYTES_MAX)
    yield refusal(
      `the key ${shown(longestKey)}… has ${longestKey.length} bytes, and PostgreSQL takes ${KEY_BYTES_MAX}`,
      "Delete the key, or the object that it belongs to.",
    );
  if (kind !== "postgres" && staged > 0)
    yield refusal(
      `${staged} calls with { tx } have not run yet, and only PostgreSQL can take them`,
      "Stop using { tx }, and keep a client running until the table staged is empty. Repair or delete its rows that have an error.",
    );
  if (kind !== "postgres" && once > 0 && data.onceExpiresAtMs > 0)
    yield refusal(
      `an inbox has stored ${plural(once, "message id")}, and only PostgreSQL can take them`,
      `Stop using the inbox, and wait ${Math.ceil((data.onceExpiresAtMs - Date.now()) / 3_600_000)} h until they have expired. If no message can arrive again, empty the table once instead.`,
    );
  if (kind !== "quorate" && data.scopedDeadlines > 0)
    yield refusal(
      `${plural(data.scopedDeadlines, "deadline was", "deadlines were")} set by users with limited permissions, which only a Quorate server enforces`,
      "Move to a server. Or grant those users their whole namespace, and wait until these deadlines have fired.",
    );
}

/**
 * Compares the clocks. Deadlines are absolute times, so a target whose clock is ahead would expire
 * a lease while its holder still relies on it.
 */
function* ofClocks(from: Facts, to: Facts): Generator<Finding> {
  if (to.clockAheadMs === undefined) return;
  const aheadMs = Math.round(to.clockAheadMs - (from.clockAheadMs ?? 0));
  const errorMs = (from.clockErrorMs ?? 0) + (to.clockErrorMs ?? 0);
  if (Math.abs(aheadMs) <= CLOCK_DIFFERENCE_MS_MAX + errorMs) return;
  const other = from.clockAheadMs === undefined ? "this machine's" : "the source's";
  const [side, effect] = aheadMs > 0 ? ["ahead of", "early"] : ["behind", "late"];
  yield {
    refuses: aheadMs > 0,
    what: `the target's clock is ${Math.abs(aheadMs)} ms ${side} ${other}, so leases and deadlines would end ${effect}`,
    remedy: "Synchronise the clocks.",
  };
}
