/**
 * Logs who changed what.
 *
 * Invariants:
 * - I1 A method that writes is logged unless `TRAFFIC` names it. From the console, it always is.
 * - I2 Of input and result, a line has only `SELECTORS`, `count`, and the reason or error code.
 * - I3 The log never changes the outcome of a call.
 */
import { QuorateError } from "../base/errors.ts";
import { namespaceOf } from "../mechanisms/kit/name.ts";
import { withoutUndefined } from "../mechanisms/kit/results.ts";
import type { Exchange } from "./exchange.ts";

const LEASES = ["lease", "extendLease", "releaseLease"];
const CLAIMS = ["claim", "complete", "extend", "fail", "release"];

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
  limit: ["allow", "wait"],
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
}

/** Calls `run`, and logs its outcome if it is an operator's action. */
export function withActionLog(
  { grant, request, logAction }: Exchange,
  { kind, name, action, input }: Action,
  run: () => Promise<object>,
): Promise<object> {
  if (TRAFFIC[kind]?.includes(action) && !request.headers.get("quorate-console")) return run();
  const log = (outcome: string, more: object): void => {
    // Other keys can be secrets, such as the API key that a limit counts.
    const selectors = Object.entries(input).filter(
      ([field]) => SELECTORS.test(field) || (field === "key" && kind === "once"),
    );
    const fields = withoutUndefined({
      user: grant.user ?? grant.actor ?? "unknown",
      action,
      object: `${kind} ${name}`,
      namespace: namespaceOf(grant.commitment.prefix),
      ...Object.fromEntries(selectors),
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

/** Callers choose names and ids, which must not be able to forge a line or a field. */
function quote(value: string | number): string {
  if (/^[\w@./#-]+$/.test(String(value))) return String(value);
  return JSON.stringify(value).replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, "\ufffd");
}
