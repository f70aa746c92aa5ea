/**
 * Logs who changed what.
 *
 * Invariants:
 * - I1 Writes are logged, except for the methods in `TRAFFIC`. All console writes are logged.
 * - I2 Only the input fields that `loggedInput` selects are logged. From the result, only `count`
 *   and the reason or error code are logged.
 * - I3 The log never changes the outcome of a call.
 */
import { QuorateError } from "../base/errors.ts";
import { namespaceOf } from "../mechanisms/kit/values/name.ts";
import { withoutUndefined } from "../mechanisms/kit/object/results.ts";
import type { Exchange } from "./exchange.ts";
import { maskKey } from "./redact.ts";

const LEASES = ["lease", "extendLease", "releaseLease"];
const CLAIMS = ["claim", "complete", "extend", "fail", "release", "snooze"];

/** The methods that producers and workers call all the time. */
export const TRAFFIC: Readonly<Record<string, readonly string[]>> = {
  ...{ lock: LEASES, locks: LEASES, rwlock: LEASES, semaphore: LEASES, election: LEASES },
  guard: ["admit"],
  inventory: ["hold", "extend", "confirm", "void"],
  latch: ["countDown"],
  barrier: ["arrive"],
  "waiting-room": ["enter", "leave"],
  dispatch: ["offer", "accept", "decline", "extend", "complete", "release"],
  saga: ["start"],
  queue: ["add", "addMany", ...CLAIMS],
  topic: ["publish", "publishMany", "consume", "ack"],
  group: LEASES,
  limit: ["allow", "wait", "reserve", "settle"],
  counter: ["add"],
  registry: ["lease", "releaseLease"],
  sequence: ["next"],
  "block-sequence": ["reserve"],
  snowflake: ["lease"],
  once: ["begin", "finish", "extend", "fail", "forget"],
  outbox: ["publish", ...CLAIMS],
  document: ["append"],
};

/** The fields of an input that say which part of the object changes. */
const SELECTORS =
  /^(id|job|tenant|state|step|item|signal|group|partition|position|revision|version|address)$/;

interface Action {
  readonly kind: string;
  readonly name: string;
  /** The name of a method that writes. */
  readonly action: string;
  readonly input: object;
  /** If the input refers to a job by its number, returns the job's id. Never rejects. */
  readonly readJobId: () => Promise<string | undefined>;
}

/** Calls `run`, and logs its outcome if it is an operator's action. */
export async function withActionLog(
  { grant, request, logAction }: Exchange,
  { kind, name, action, input, readJobId }: Action,
  run: () => Promise<object>,
): Promise<object> {
  if (TRAFFIC[kind]?.includes(action) && !request.headers.get("quorate-console")) return run();
  // The action may delete the job, so its id is read first.
  const id = await readJobId();
  const log = (outcome: string, more: object): void => {
    const given = Object.fromEntries(loggedInput(kind, action, input));
    const fields = withoutUndefined({
      user: grant.user ?? grant.actor ?? "unknown",
      action,
      object: `${kind} ${name}`,
      namespace: namespaceOf(grant.commitment.prefix),
      ...given,
      ...(id !== undefined && id !== given["id"] && { id, number: given["id"] }),
      edited: action === "retry" && "payload" in input ? "payload" : undefined,
      outcome,
      ...more,
    }) as Record<string, string | number>;
    const pairs = Object.entries(fields).map(([field, value]) => `${field}=${quote(value)}`);
    logAction?.(`operator: ${pairs.join(" ")}`, fields);
  };
  const running: Promise<{ ok?: boolean; reason?: string; count?: number }> = run();
  running
    .then(
      ({ ok, reason, count }) => (ok ? log("ok", { count }) : log("refused", { reason })),
      (error: unknown) => {
        const { outcome, code = "BUG" } = QuorateError.is(error) ? error : {};
        log(outcome === "definite" ? "failed" : "unknown", { reason: code });
      },
    )
    .catch(() => {});
  return running;
}

function loggedInput(kind: string, action: string, input: object): [string, unknown][] {
  return Object.entries(input).flatMap(([field, value]): [string, unknown][] => {
    if (action === "override" && typeof value === "object")
      return Object.entries(value).map(([part, limit]) => [`${field}.${part}`, limit]);
    // Keys can be secrets, such as the API key that a limit counts.
    if (field === "key" && kind === "limit") return [[field, maskKey([value].flat().map(String))]];
    const isLogged =
      action === "override" || SELECTORS.test(field) || (field === "key" && kind === "once");
    return isLogged ? [[field, value]] : [];
  });
}

/** Quotes a value, so that a caller cannot forge a log line or field with a crafted name or id. */
function quote(value: string | number): string {
  if (/^[\w@./#-]+$/.test(String(value))) return String(value);
  return JSON.stringify(value).replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, "\ufffd");
}
