/**
 * Formats the output of `quorate explain`: a summary of each object, and a row for each holder and
 * waiter.
 */
import type { AttemptInfo } from "../mechanisms/kit/attempt-history.ts";
import { utf8 } from "../base/bytes.ts";
import type { Explained } from "../mechanisms/explain.ts";
import { escapeBytes } from "./output.ts";

/** A holder or waiter of any primitive. */
interface Party {
  readonly who: string;
  readonly sinceMs?: number | undefined;
  /** For a lock held for a fixed time, when it expires on the backend's clock. */
  readonly expiresAt?: Date | undefined;
  readonly leaseId?: string | undefined;
  readonly token?: number | undefined;
  readonly mode?: string | undefined;
  readonly weight?: number | undefined;
  readonly value?: string | undefined;
  /** The reason that a waiter is waiting. */
  readonly why?: string | undefined;
}

/** Returns an object's holders and waiters. Objects such as latches and counters have neither. */
export function partiesOf(explained: Explained): {
  readonly holders: readonly Party[];
  readonly waiters: readonly Party[];
} {
  switch (explained.primitive) {
    case "barrier":
    case "double-barrier":
      return { holders: explained.inside, waiters: explained.arrived };
    default:
      return "holders" in explained ? explained : { holders: [], waiters: [] };
  }
}

/**
 * Returns a summary such as `lock orders/42 is held by billing@pod-7 (pid 12) for 41 s; 2 waiting`.
 */
export function summarize(explained: Explained): string {
  const object = escapeText(`${explained.primitive} ${explained.name}`);
  switch (explained.primitive) {
    case "latch": {
      const { count, of } = explained;
      return count === 0
        ? `${object} is open`
        : `${object} is closed: ${count} of ${of} are missing`;
    }
    case "waiting-room": {
      const { admitted, capacity, waiting, admit, etaMs } = explained;
      const wait = waiting === 0 ? "" : `, the last for about ${formatDuration(etaMs)} more`;
      return `${object}: ${admitted} of ${capacity} inside, admits ${escapeText(admit)}; ${waiting} waiting${wait}`;
    }
    case "saga":
    case "two-phase":
    case "schedule":
    case "limit":
    case "queue":
    case "outbox":
    case "once":
    case "counter":
    case "config":
      return `${object}: ${escapeText(explained.summary)}`;
    case "guard":
      return `${object} accepted token ${explained.token} of ${escapeText(explained.holder ?? "nobody")} last`;
    case "barrier":
    case "double-barrier": {
      const { arrived, parties, inside } = explained;
      const within = inside.length === 0 ? "" : `; ${inside.length} inside`;
      return `${object}: ${arrived.length} of ${parties} have arrived${within}`;
    }
    default: {
      if (!("holders" in explained)) return `${object}: ${formatState(explained)}`;
      const { holders, waiters, permits } = explained;
      const waiting = waiters.length === 0 ? "" : `; ${waiters.length} waiting`;
      const [first] = holders;
      if (first === undefined) return `${object} is free${waiting}`;
      const others = holders.length - 1;
      const more = others === 0 ? "" : ` and ${others} ${others === 1 ? "other" : "others"}`;
      const verb = explained.primitive === "election" ? "led" : "held";
      const since = first.sinceMs === undefined ? "" : ` for ${formatDuration(first.sinceMs)}`;
      const taken = holders.reduce((sum, { weight = 1 }) => sum + weight, 0);
      const of = permits === undefined ? "" : ` (${taken} of ${permits} permits)`;
      return `${object} is ${verb} by ${escapeText(first.who)}${more}${since}${of}${waiting}`;
    }
  }
}

const NAME_FIELDS: ReadonlySet<string> = new Set(["primitive", "namespace", "name", "object"]);

/** Formats the state of an object that has no holders, such as `value 5`. */
function formatState(explained: Explained): string {
  const known = Object.entries(explained).filter(
    ([fact, value]) => value !== undefined && !NAME_FIELDS.has(fact),
  );
  return known.map(([fact, value]) => `${fact} ${formatValue(value)}`).join(", ");
}

/** Returns a row for each holder and waiter. `now` is the backend's time in ms since 1970. */
export function partyRows(explained: Explained, now: number): readonly (readonly string[])[] {
  const { holders, waiters } = partiesOf(explained);
  const row = (role: string, party: Party): readonly string[] => [
    role,
    escapeText(party.who),
    formatOptionalDuration(party.sinceMs),
    formatTimeLeft(party, now),
    String(party.token ?? ""),
    [party.leaseId && `lease ${party.leaseId}`, party.mode, party.value, party.why]
      .flatMap((each) => escapeText(each ?? "") || [])
      .join("; "),
  ];
  return [
    ...holders.map((party) => row("holder", party)),
    ...waiters.map((party, at) => row(`waiter ${at + 1}`, party)),
  ];
}

export const PARTY_HEADING: readonly string[] = ["", "who", "for", "time left", "token", "details"];

/** Returns a row for each holder of these objects, longest held first. */
export function heldRows(
  all: readonly (Explained & { readonly namespace: string })[],
  now: number,
): readonly (readonly string[])[] {
  const rows = all.flatMap((explained) => {
    const { holders, waiters } = partiesOf(explained);
    const isStateOnly = !("holders" in explained || "inside" in explained);
    const state = isStateOnly
      ? summarize(explained).slice(`${explained.primitive} ${explained.name}`.length)
      : "";
    const isShown = isStateOnly || waiters.length > 0;
    const nobody: readonly Party[] = isShown ? [{ who: isStateOnly ? "" : "nobody" }] : [];
    return (holders.length === 0 ? nobody : holders).map((party) => ({
      sinceMs: party.sinceMs ?? -1,
      cells: [
        escapeText(explained.namespace),
        escapeText(explained.name),
        explained.primitive,
        escapeText(party.who),
        formatOptionalDuration(party.sinceMs),
        formatTimeLeft(party, now),
        String(waiters.length || ""),
        state.replace(/^:? /, ""),
      ],
    }));
  });
  return rows.toSorted((a, b) => b.sinceMs - a.sinceMs).map(({ cells }) => cells);
}

export const HELD_HEADING: readonly string[] = [
  "namespace",
  "name",
  "kind",
  "holder",
  "held for",
  "time left",
  "waiting",
  "state",
];

/** Removes the columns that are empty in every row. */
export function dropEmptyColumns(
  heading: readonly string[],
  rows: readonly (readonly string[])[],
): { readonly heading: readonly string[]; readonly rows: readonly (readonly string[])[] } {
  const kept = heading.flatMap((_, at) => (rows.some((row) => row[at] !== "") ? [at] : []));
  const pick = (cells: readonly string[]): readonly string[] => kept.map((at) => cells[at] ?? "");
  return { heading: pick(heading), rows: rows.map(pick) };
}

/** Formats a duration as `41 s`, `12 min`, `3 h` or `5 d`. */
export function formatDuration(ms: number): string {
  const s = Math.max(0, Math.round(ms / 1_000));
  if (s < 120) return `${s} s`;
  if (s < 7_200) return `${Math.round(s / 60)} min`;
  return s < 172_800 ? `${Math.round(s / 3_600)} h` : `${Math.round(s / 86_400)} d`;
}

function formatOptionalDuration(ms: number | undefined): string {
  return ms === undefined ? "" : formatDuration(ms);
}

function formatTimeLeft({ expiresAt }: Party, now: number): string {
  return expiresAt === undefined ? "" : formatDuration(expiresAt.getTime() - now);
}

/** Formats a string as plain text, a date as ISO 8601, and any other value as JSON. */
export function formatValue(value: unknown): string {
  if (value instanceof Date) return value.toISOString();
  if (typeof value === "string") return escapeText(value);
  // In JSON, a backslash already starts an escape.
  return escapeText(JSON.stringify(value) ?? "").replaceAll("\\x5c", "\\");
}

/** Formats an attempt as one line, followed by the frames of its stack. */
export function formatAttempt({
  attempt,
  by,
  startedAt,
  endedAt,
  error,
  stack,
  step,
  action = "run",
}: AttemptInfo & { readonly step?: string; readonly action?: string }): string {
  const took = formatDuration(endedAt.getTime() - startedAt.getTime());
  const what = step === undefined ? "" : `${action} ${step}, `;
  const line = `  ${what}attempt ${attempt}, ${startedAt.toISOString()}, ${took} on ${by}: ${error ?? "done"}`;
  const frames = stack?.split("\n").map((frame) => `      ${frame}`) ?? [];
  return [line, ...frames].map(escapeText).join("\n");
}

/** Escapes control characters, because names from other programs are untrusted input. */
export function escapeText(text: string): string {
  return escapeBytes(utf8(text));
}
