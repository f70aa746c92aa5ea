/** Being asked to let go: an owner that listens watches its own key for the word. */
import type { Bytes } from "../../../base/bytes.ts";
import type { QuorateError } from "../../../base/errors.ts";
import { fail } from "../../../base/errors.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { follow } from "../../kit/follow.ts";
import { runProcedure } from "../../kit/object.ts";
import type { Contended } from "./contended.ts";
import { revoke } from "./grant-procedures.ts";
import { decodeRecord } from "./layout.ts";

/** Gives, once it is called, what to abort with when the owner of `key` has been asked; undefined when `stop` aborts. */
export function revocation(
  on: Contended,
  key: Bytes,
  from: number,
): (stop: AbortSignal) => Promise<QuorateError | undefined> {
  return async (stop) => {
    for await (const { kv } of follow(on, key, { signal: stop, after: from })) {
      if (kv === undefined) return undefined;
      const { revoked } = decodeRecord(kv);
      if (revoked === undefined) continue;
      return fail("REVOKED", {
        object: on.object,
        what: `was revoked by ${revoked.by}: ${revoked.reason}`,
        remedy: "Finish and release it; until then it is still owned.",
      });
    }
    return undefined;
  };
}

export interface RevokeOptions extends CallOptions {
  /** Shown to the owner. */
  readonly reason: string;
}

export type Revoked =
  /** The owner has been asked; it owns until it releases. */
  | { readonly ok: true; readonly holder: string }
  | {
      readonly ok: false;
      /** "not-revocable": the owner did not say that it would listen. */
      readonly reason: "free" | "not-revocable";
      readonly why: string;
      readonly holder: string | undefined;
    };

/** Asks the owner to let go. Cost: one round trip and flush. */
export async function revokeHolder(on: Contended, options: RevokeOptions): Promise<Revoked> {
  requireCallOptions(on.object, options, { reason: true });
  const { reason, signal, timeoutMs } = { ...options };
  if (typeof reason !== "string") {
    const what = `reason is ${String(reason)}`;
    throw fail("INVALID", { object: on.object, what, remedy: "Say why, as text." });
  }
  const { service, host } = on.layer.identity;
  const args = { prefix: on.prefix, reason, by: `${service}@${host}` };
  const { state, holder } = (await runProcedure(on, revoke, args, { signal, timeoutMs })).result;
  if (state === "asked") return { ok: true, holder: holder ?? "" };
  const why = state === "free" ? "nobody owns it" : `${holder} did not acquire it as revocable`;
  return { ok: false, reason: state, why, holder };
}
