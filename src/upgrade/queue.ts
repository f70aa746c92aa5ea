/**
 * Converts the keys of queues, outboxes and sagas. The letters are those of the queue's `layout.ts`.
 *
 * A claim is never rewritten, because its revision is its fencing token. So a running job joins the
 * index of its tenant when it changes its state.
 */
import type { Bytes } from "../base/bytes.ts";
import { deadlineKey } from "../contract/deadline.ts";
import type { Change } from "./change.ts";
import {
  type Converter,
  encodeFields,
  type Fields,
  fieldsOf,
  parseFields,
  parseNumbers,
  type Stored,
} from "./record.ts";

const OLD_TICKET = /^[0-9a-z]{10}$/;
const TICKET_DIGITS = 13;
const INSTANT_DIGITS = 9;
/** The position of `waiting` among the numbers of a tenant's record. `running` follows it. */
const WAITING_AT = 6;
const WAITING_LETTERS = "dhpr";
/** No period is this long, and no time is this early. */
const TIME_MS_MIN = 1e12;
const UNITS_MS = [86_400_000, 3_600_000, 60_000, 1_000];

const BY_LETTER: Readonly<Record<string, Converter>> = {
  a: upgradeQueueRate,
  g: upgradeTenant,
  j: ({ prefix, rest, value }, change) => indexJob(change, prefix, rest.slice(1), value),
  k: upgradeKeyUsage,
  v: upgradeReplacement,
};

export function upgradeQueue(stored: Stored, change: Change): void | Promise<void> {
  return BY_LETTER[stored.rest.charAt(0)]?.(stored, change);
}

/** Format 1 numbered the versions of a saga's code. The workers register theirs again. */
export function upgradeSaga(stored: Stored, change: Change): void | Promise<void> {
  const { key, value, rest } = stored;
  if (rest === "V" && value.startsWith('[{"number":')) return change.delete(key);
  if (!rest.startsWith("w")) return upgradeQueue(stored, change);
  const { version, ...worker } = parseFields(value);
  if (typeof version === "number") change.put(key, encodeFields(worker));
}

/** The record of a tenant was only its ticket, which had fewer digits. */
async function upgradeTenant({ key, value, prefix, rest }: Stored, change: Change): Promise<void> {
  if (!OLD_TICKET.test(value)) return;
  const tenant = rest.slice(1);
  const entry = `${prefix}t${value}/${tenant}`;
  const weight = (await change.get(entry)) ?? "1";
  change.delete(entry);
  change.put(`${prefix}t${value.padStart(TICKET_DIGITS, "0")}/${tenant}`, weight);
  change.put(key, `1 ${Number.parseInt(value, 36)} ${weight} 0 0 0 0 0 0`);
}

/** Adds a job to the index and the counts of its tenant, which format 1 did not have. */
async function indexJob(change: Change, prefix: string, name: string, value: Bytes): Promise<void> {
  const job = value.includes('"tenant":') ? parseFields(value) : {};
  const { tenant } = job;
  if (typeof tenant !== "string") return;
  const indexKey = `${prefix}Tj${tenant}/${name}`;
  if ((await change.get(indexKey)) !== undefined) return;
  for (const entry of await entriesOf(change, prefix, name, job)) {
    const tries = await change.get(prefix + entry);
    if (tries === undefined) continue;
    change.put(prefix + entry, encodeFields({ count: 0, ...parseFields(tries), tenant }));
    change.put(indexKey, entry.charAt(0));
    if (WAITING_LETTERS.includes(entry.charAt(0))) await countWaiting(change, prefix, tenant);
    return;
  }
}

/** Returns the keys that may record the state of a job that is not running. */
async function entriesOf(
  change: Change,
  prefix: string,
  name: string,
  job: Fields,
): Promise<readonly string[]> {
  const { tenant, key, priority } = job as { tenant: string; key?: string; priority?: number };
  const { is, until } = fieldsOf(job["end"]);
  if (typeof until === "number") return [(is === "done" ? "e" : "f") + instant(until) + name];
  const delayed = await change.get(`${prefix}i${name}`);
  if (delayed !== undefined) return [`d${delayed}${name}`];
  const rank = (500 - (priority ?? 0)).toString(36).padStart(2, "0");
  return [`r${tenant}/${rank}${name}`, `p${key ?? ""}/${name}`, `p/${name}`, `h${name}`];
}

async function countWaiting(change: Change, prefix: string, tenant: string): Promise<void> {
  const key = `${prefix}g${tenant}`;
  const numbers = ((await change.get(key)) ?? "0 0 0 0 0 0 0 0 0").split(" ").map(Number);
  const [waiting = 0, running = 0] = numbers.slice(WAITING_AT);
  const bySize = (size: number): string =>
    `${prefix}Ts${999 - Math.floor(4 * Math.log2(size))}/${tenant}`;
  if (waiting + running > 0) change.delete(bySize(waiting + running));
  change.put(bySize(waiting + running + 1), "");
  change.put(key, numbers.with(WAITING_AT, waiting + 1).join(" "));
}

/** The usage of an ordering key has two more numbers before its rate. The first is 0 or 1. */
function upgradeKeyUsage({ key, value }: Stored, change: Change): void {
  const [slots, holder, ...rate] = parseNumbers(value) ?? [];
  if (holder === undefined || (rate[0] ?? Infinity) < TIME_MS_MIN) return;
  change.put(key, [slots, holder, 0, 0, ...upgradeRate(rate)].join(" "));
}

function upgradeQueueRate({ key, value, rest }: Stored, change: Change): void {
  const rate = parseNumbers(value) ?? [];
  if (rest === "a" && (rate[1] ?? 0) >= TIME_MS_MIN) change.put(key, upgradeRate(rate).join(" "));
}

/** A rate was its expiry, its latest start, and pairs of an end and a count. Each pair now has its period. */
function upgradeRate([expiresAt, startedAt = 0, ...pairs]: readonly number[]): readonly number[] {
  if (expiresAt === undefined) return [];
  const periodMs = periodOf(startedAt, expiresAt);
  return [expiresAt, ...pairs.flatMap((each, at) => (at % 2 === 0 ? [periodMs, each] : each))];
}

/** A start counted for one period, rounded up to a sixteenth of it. Returns the roundest period that fits. */
function periodOf(startedAt: number, endsAt: number): number {
  const longestMs = endsAt - startedAt;
  for (const unitMs of UNITS_MS) {
    const first = Math.floor(longestMs / unitMs) * unitMs;
    for (let periodMs = first; periodMs > 0 && periodMs * 17 >= longestMs * 16; periodMs -= unitMs)
      if (endsAt % (periodMs / 16) === 0) return periodMs;
  }
  return Math.floor(longestMs);
}

/** A job that replaces a running one was stored under its id. It is now a job that waits for the other. */
async function upgradeReplacement(stored: Stored, change: Change): Promise<void> {
  const { key, value, prefix, rest } = stored;
  const { job, atMs, delayMs } = parseFields(value);
  if (job === undefined || typeof delayMs !== "number") return;
  const idKey = `${prefix}u${rest.slice(1)}`;
  const running = await change.get(idKey);
  const number = Number(await change.get(`${prefix}n`)) + 1;
  if (running === undefined || !Number.isSafeInteger(number)) return;
  const digits = number.toString(36);
  const name = String.fromCharCode(96 + digits.length) + digits;
  const addedAt = Math.floor(change.nowMs);
  const dueAt = typeof atMs === "number" ? atMs : addedAt + delayMs;
  const isDelayed = dueAt > addedAt;
  const record = encodeFields({
    layout: 1,
    ...fieldsOf(job),
    addedAt,
    ...(isDelayed && { dueAt }),
  });
  change.delete(key);
  change.put(`${prefix}n`, String(number));
  change.put(`${prefix}j${name}`, record);
  change.put(idKey, `${name} ${running}`);
  if (isDelayed) delay(change, stored, name, dueAt);
  else change.put(`${prefix}p/${name}`, "0");
  await indexJob(change, prefix, name, record);
}

function delay(change: Change, { namespace, prefix }: Stored, name: string, dueAt: number): void {
  change.put(`${prefix}d${instant(dueAt)}${name}`, "0");
  change.put(`${prefix}i${name}`, instant(dueAt));
  const args = { prefix: prefix.slice(namespace.length) };
  const ripen = { layout: 1, procedure: "assignment/queue/ripen@3", args, prefix: namespace };
  change.put(deadlineKey(Math.ceil(dueAt), prefix), encodeFields(ripen));
}

function instant(atMs: number): string {
  return Math.ceil(Math.min(atMs, 36 ** INSTANT_DIGITS - 1))
    .toString(36)
    .padStart(INSTANT_DIGITS, "0");
}
