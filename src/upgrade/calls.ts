/** Converts the stored calls of procedures: deadlines, and calls that SQL transactions have staged. */
import type { Change } from "./change.ts";
import { encodeFields, type Fields, fieldsOf, parseFields, type Stored } from "./record.ts";

/** The deadlines of format 1 that have another name now. Their arguments are still valid. */
const RENAMED: ReadonlyMap<unknown, string> = new Map([
  ["agreement/saga/expire@1", "agreement/saga/expire@2"],
  ["assignment/queue/expire@2", "assignment/queue/expire@3"],
  ["assignment/queue/ripen@2", "assignment/queue/ripen@3"],
]);
const DEFAULTS = { keepResultMs: 0, keepFailedMs: 14 * 86_400_000, keepRunMs: 86_400_000 };

export function upgradeDeadline({ key, value }: Stored, change: Change): void {
  const record = parseFields(value);
  const procedure = RENAMED.get(record["procedure"]);
  if (procedure !== undefined) change.put(key, encodeFields({ ...record, procedure }));
}

interface Call {
  readonly procedure: string;
  readonly args: unknown;
}

/**
 * Returns the current form of a staged call. A call is converted when it runs, because its row may
 * come from an export, and the script that upgrades the tables is plain SQL.
 */
export function upgradeCall({ procedure, args }: Call): Call {
  switch (procedure) {
    case "assignment/queue/steps@4":
      return { procedure: "assignment/queue/steps@5", args: (args as Fields[]).map(upgradeAdd) };
    case "agreement/saga/requests@1":
      return { procedure: "agreement/saga/requests@2", args: (args as Fields[]).map(upgradeStart) };
    case "ordering/topic/publish@1":
      return { procedure: "ordering/topic/publish@2", args };
    default:
      return { procedure, args };
  }
}

/** Converts a step that adds a job, or one part of its flow. */
function upgradeAdd(step: Fields): Fields {
  const parts = step["parts"] as readonly (Fields | "end")[] | undefined;
  return {
    ...step,
    job: upgradeNewJob(fieldsOf(step["job"])),
    parts: parts?.map((part) => (part === "end" ? part : upgradeAdd(part))),
  };
}

function upgradeStart({ keepMs, ...step }: Fields): Fields {
  return { ...step, policy: keepMs === DEFAULTS.keepRunMs ? undefined : { keepMs } };
}

/**
 * Converts a job that is yet to be added. In format 1, it had all options of its queue. Now it has its
 * retries, and a policy with the other options that differ from their defaults.
 */
export function upgradeNewJob({ retry, keep, slots = 1, rate, ...job }: Fields): Fields {
  const [attempts, minMs, maxMs] = retry as readonly number[];
  const [keepResultMs, keepFailedMs] = keep as readonly number[];
  const [count, periodMs = 0] = (rate ?? []) as readonly number[];
  const perKey = {
    ...(slots !== 1 && { concurrency: slots }),
    ...(count !== undefined && { rate: `${count}/${periodMs / 1_000}s` }),
  };
  const policy = {
    ...(Object.keys(perKey).length > 0 && { perKey }),
    ...(keepResultMs !== DEFAULTS.keepResultMs && { keepResultMs }),
    ...(keepFailedMs !== DEFAULTS.keepFailedMs && { keepFailedMs }),
  };
  const hasPolicy = Object.keys(policy).length > 0;
  return { ...job, retry: { attempts, minMs, maxMs }, ...(hasPolicy && { policy }) };
}
