/** What `quorate explain` says of one object: a sentence, and a row for each holder and waiter. */
import { utf8 } from "../base/bytes.ts";
import type { Explained } from "../mechanisms/explain.ts";
import { shown } from "./output.ts";

/** A holder or waiter, of any primitive. */
interface Party {
  readonly who: string;
  readonly sinceMs?: number | undefined;
  /** When a hold with a deadline ends, by the backend's clock. */
  readonly expiresAt?: Date | undefined;
  readonly token?: number | undefined;
  readonly mode?: string | undefined;
  readonly weight?: number | undefined;
  readonly value?: string | undefined;
  /** Of a waiter: what it waits for. */
  readonly why?: string | undefined;
}

/** Who has an object, and who waits for it. Latches, counters and the like have neither. */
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

/** One line: `lock orders/42 is held by billing@pod-7 (pid 12) for 41 s; 2 waiting`. */
export function sentenceOf(explained: Explained): string {
  const object = clean(explained.object);
  switch (explained.primitive) {
    case "latch": {
      const { count, of } = explained;
      return count === 0
        ? `${object} is open`
        : `${object} is closed: ${count} of ${of} are missing`;
    }
    case "waiting-room": {
      const { admitted, capacity, waiting, admit, etaMs } = explained;
      const wait = waiting === 0 ? "" : `, the last for about ${span(etaMs)} more`;
      return `${object}: ${admitted} of ${capacity} inside, admits ${clean(admit)}; ${waiting} waiting${wait}`;
    }
    case "schedule":
      return `${object}: ${clean(scheduleFacts(explained))}`;
    case "guard":
      return `${object} accepted token ${explained.token} of ${clean(explained.holder ?? "nobody")} last`;
    case "barrier":
    case "double-barrier": {
      const { arrived, parties, inside } = explained;
      const within = inside.length === 0 ? "" : `; ${inside.length} inside`;
      return `${object}: ${arrived.length} of ${parties} have arrived${within}`;
    }
    default: {
      if (!("holders" in explained)) return `${object}: ${factsOf(explained)}`;
      const { holders, waiters, permits } = explained;
      const waiting = waiters.length === 0 ? "" : `; ${waiters.length} waiting`;
      const [first] = holders;
      if (first === undefined) return `${object} is free${waiting}`;
      const others = holders.length - 1;
      const more = others === 0 ? "" : ` and ${others} ${others === 1 ? "other" : "others"}`;
      const verb = explained.primitive === "election" ? "led" : "held";
      const since = first.sinceMs === undefined ? "" : ` for ${span(first.sinceMs)}`;
      const taken = holders.reduce((sum, { weight = 1 }) => sum + weight, 0);
      const of = permits === undefined ? "" : ` (${taken} of ${permits} permits)`;
      return `${object} is ${verb} by ${clean(first.who)}${more}${since}${of}${waiting}`;
    }
  }
}

/** `cron 0 2 * * * (UTC); adds to queue reports; next 2026-03-02T02:00:00.000Z`. */
function scheduleFacts(schedule: Explained & { readonly primitive: "schedule" }): string {
  const { times, queue, paused, next, running, last, added, skipped, backfill } = schedule;
  const at = shownValue;
  const facts = [
    times && "cron" in times && `cron ${times.cron} (${times.timeZone})`,
    times && "everyMs" in times && `every ${times.everyMs} ms`,
    times && "at" in times && `once at ${at(times.at)}`,
    queue && `adds to queue ${queue}`,
    paused ? "paused" : `next ${at(next[0]?.plannedAt ?? "none")}`,
    running && `${running.by} runs ${at(running.plannedAt)}, attempt ${running.attempt}`,
    last && `last ${at(last.plannedAt)} ${last.ok ? "done" : `failed: ${last.error}`}`,
    added && `last job ${added.id}`,
    skipped && `skipped ${at(skipped.firstAt)} to ${at(skipped.lastAt)} (${skipped.why})`,
    backfill && `backfill ${at(backfill.reachedAt ?? backfill.firstAt)} to ${at(backfill.lastAt)}`,
  ];
  return facts.filter(Boolean).join("; ");
}

const NAMING: ReadonlySet<string> = new Set(["primitive", "namespace", "name", "object"]);

/** What is stored of an object that nobody holds: `value 5`. */
function factsOf(explained: Explained): string {
  const known = Object.entries(explained).filter(
    ([fact, value]) => value !== undefined && !NAMING.has(fact),
  );
  return known.map(([fact, value]) => `${fact} ${shownValue(value)}`).join(", ");
}

/** `now`: the backend's time, ms since 1970. */
export function partyRows(explained: Explained, now: number): readonly (readonly string[])[] {
  const { holders, waiters } = partiesOf(explained);
  const row = (role: string, party: Party): readonly string[] => [
    role,
    clean(party.who),
    spanOr(party.sinceMs),
    leftOf(party, now),
    String(party.token ?? ""),
    [party.mode, party.value, party.why].flatMap((each) => clean(each ?? "") || []).join("; "),
  ];
  return [
    ...holders.map((party) => row("holder", party)),
    ...waiters.map((party, at) => row(`waiter ${at + 1}`, party)),
  ];
}

export const PARTY_HEADING: readonly string[] = ["", "who", "for", "time left", "token", "details"];

/** Every holder of all these objects, the one that has held longest first. */
export function heldRows(
  all: readonly (Explained & { readonly namespace: string })[],
  now: number,
): readonly (readonly string[])[] {
  const rows = all.flatMap((explained) => {
    const { holders, waiters } = partiesOf(explained);
    const needsNobody = !("holders" in explained || "inside" in explained);
    const state = needsNobody ? sentenceOf(explained).slice(explained.object.length) : "";
    const isShown = needsNobody || waiters.length > 0;
    const nobody: readonly Party[] = isShown ? [{ who: needsNobody ? "" : "nobody" }] : [];
    return (holders.length === 0 ? nobody : holders).map((party) => ({
      sinceMs: party.sinceMs ?? -1,
      cells: [
        clean(explained.namespace),
        clean(explained.name),
        explained.primitive,
        clean(party.who),
        spanOr(party.sinceMs),
        leftOf(party, now),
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

/** Without the columns in which no row has anything. */
export function filled(
  heading: readonly string[],
  rows: readonly (readonly string[])[],
): { readonly heading: readonly string[]; readonly rows: readonly (readonly string[])[] } {
  const kept = heading.flatMap((_, at) => (rows.some((row) => row[at] !== "") ? [at] : []));
  const pick = (cells: readonly string[]): readonly string[] => kept.map((at) => cells[at] ?? "");
  return { heading: pick(heading), rows: rows.map(pick) };
}

/** A duration for people: `41 s`, `12 min`, `3 h`, `5 d`. */
export function span(ms: number): string {
  const s = Math.max(0, Math.round(ms / 1_000));
  if (s < 120) return `${s} s`;
  if (s < 7_200) return `${Math.round(s / 60)} min`;
  return s < 172_800 ? `${Math.round(s / 3_600)} h` : `${Math.round(s / 86_400)} d`;
}

function spanOr(ms: number | undefined): string {
  return ms === undefined ? "" : span(ms);
}

function leftOf({ expiresAt }: Party, now: number): string {
  return expiresAt === undefined ? "" : span(expiresAt.getTime() - now);
}

/** A value of a result: text as it stands, instants in ISO 8601, anything else as JSON. */
export function shownValue(value: unknown): string {
  if (value instanceof Date) return value.toISOString();
  return clean(typeof value === "string" ? value : (JSON.stringify(value) ?? ""));
}

/** Names come from other programs: no control characters reach the terminal. */
export function clean(text: string): string {
  return shown(utf8(text));
}
