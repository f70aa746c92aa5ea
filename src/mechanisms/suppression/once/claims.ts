/**
 * The form of `once` with an id and a deadline, for work that does not fit into one callback. This
 * process keeps nothing between two calls.
 */
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import { notJsonError, toJsonData } from "../../../contract/json-data.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { boundedKey } from "../../kit/values/bounded-key.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { errorText } from "../../kit/values/error-text.ts";
import type { PrimitiveObject, Refused } from "../../kit/object/object.ts";
import type { Accepted } from "../../kit/object/results.ts";
import type { OnceAttempt } from "./attempt.ts";
import { type BeginOptions, claimKey, newClaim, type OnceRefusal } from "./begin.ts";
import { sendStep } from "./beside-transactions.ts";
import { recordKey } from "./inspect.ts";
import { CLAIM_MS, type OnceOptions } from "./options.ts";
import type { Step } from "./outcome.ts";
import type { OnceReply } from "./procedures.ts";

/** A key that is held until `expiresAt`. */
export interface OnceClaim extends Pick<OnceAttempt, "effectKey" | "attempt"> {
  /** Names this claim in `extend`, `finish`, `fail` and `forget`, in any process. It is opaque. */
  readonly claimId: string;
  /** When the outcome becomes unknown, by the backend's clock. */
  readonly expiresAt: Date;
}

/** With `duplicate`, the work is already done. Otherwise the caller must do it now. */
export type Begun =
  | ({ readonly ok: true; readonly duplicate: false } & OnceClaim)
  | { readonly ok: true; readonly duplicate: true; readonly value: unknown }
  | OnceRefusal;

/** "lost": the key was claimed again, resolved, finished or deleted. Call `begin` for its result. */
export type OnceLost = Refused<"lost">;

/**
 * These methods share keys with `run`. Each costs one round trip and flush. Those that take a
 * `claimId` are safe to repeat after an indefinite error, and throw INVALID for a malformed id.
 */
export interface OnceClaimMethods {
  /**
   * Claims `key` for `claimMs`, or returns its stored result. It waits and refuses as `run` does. If
   * the claim expires, the outcome is unknown.
   */
  begin(key: string, options?: BeginOptions): Promise<Begun>;
  /** Moves the deadline of a claim to `claimMs` from now, unless it is already later. */
  extend(
    claimId: string,
    options?: CallOptions,
  ): Promise<{ readonly ok: true; readonly expiresAt: Date } | OnceLost>;
  /**
   * Stores the result, which must be JSON data. This counts after the deadline too, unless the key
   * was claimed again or resolved. A repeated call keeps the first result.
   */
  finish(claimId: string, result?: unknown, options?: CallOptions): Promise<Accepted | OnceLost>;
  /** Gives up work that may have had its effect. The outcome is unknown at once. */
  fail(claimId: string, error: unknown, options?: CallOptions): Promise<Accepted | OnceLost>;
  /** Gives up work that definitely had no effect. The next call runs it again. */
  forget(claimId: string, options?: CallOptions): Promise<{ readonly ok: true } | OnceLost>;
}

/** A claim id is the random id of the claim, a colon and the key. */
const CLAIM_ID = /^([\w-]{1,64}):(.+)$/s;

export function claimMethods(on: PrimitiveObject, policy: OnceOptions): OnceClaimMethods {
  const { claimMs = CLAIM_MS } = policy;
  return {
    begin: async (name, options = {}) => {
      requireCallOptions(on.object, options, { payload: true, waitMs: true });
      const wanted = newClaim(on, policy, name, options);
      const claimed = await claimKey(on, wanted);
      if ("ok" in claimed) return claimed;
      const { effectKey, attempt, until } = claimed;
      const claimId = `${wanted.step.claim}:${boundedKey(name, on.layer.sha256)}`;
      return { ok: true, duplicate: false, claimId, effectKey, attempt, expiresAt: dateOf(until) };
    },
    extend: (claimId, options) =>
      send(on, claimMs, claimId, { do: "extend", claimMs }, options, ({ until }) => ({
        expiresAt: dateOf(until),
      })),
    finish: async (claimId, result, options) => {
      const copy = toJsonData(result, "result");
      if ("problem" in copy) throw notJsonError(on.object, copy);
      return await send(
        on,
        claimMs,
        claimId,
        { do: "finish", result: copy.value },
        options,
        duplicateOf,
      );
    },
    fail: (claimId, error, options) =>
      send(on, claimMs, claimId, { do: "fail", error: errorText(error) }, options, duplicateOf),
    forget: (claimId, options) => send(on, claimMs, claimId, { do: "forget" }, options, () => ({})),
  };
}

type Applied = OnceReply & { readonly is: "applied" };

function duplicateOf({ duplicate }: Applied): Pick<Accepted, "duplicate"> {
  return { duplicate: duplicate === true };
}

async function send<Fields>(
  on: PrimitiveObject,
  claimMs: number,
  claimId: string,
  step: Step,
  options: CallOptions | undefined,
  fieldsOf: (reply: Applied) => Fields,
): Promise<({ readonly ok: true } & Fields) | OnceLost> {
  requireCallOptions(on.object, options, {});
  const [, claim, name] = (typeof claimId === "string" && CLAIM_ID.exec(claimId)) || [];
  if (claim === undefined || name === undefined) {
    const remedy = "Give the claimId that begin has returned.";
    throw on.invalid(`claimId is ${formatValue(claimId).slice(0, 80)}`, remedy);
  }
  const key = recordKey(on, name);
  const reply = await sendStep(on.urgent, { key, claim, ...step }, claimMs, options);
  if (reply.is === "applied") return { ok: true, ...fieldsOf(reply) };
  return { ok: false, reason: "lost", why: `${name} is no longer held by this claim` };
}
