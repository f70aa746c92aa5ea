/** Explains and deletes the leases of machine ids. */
import { plural } from "../../../base/plural.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { type Explanation, explanationOf, type Party } from "../../kit/methods/explanation.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { type PrimitiveObject, type Refused, withObjectName } from "../../kit/object/object.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import { survey } from "./procedures.ts";

const HOLDERS_MAX = 100;

export interface SnowflakeExplanation extends Explanation<
  "snowflake",
  Party & { readonly machineId: number }
> {
  /** The number of machine ids that are leased. `holders` has the first 100. */
  readonly holding: number;
}

export async function explainMachines(
  object: PrimitiveObject,
  call: CallOptions | undefined,
): Promise<SnowflakeExplanation> {
  const { nowMs, leases, unreadable } = await object.run(survey, { prefix: object.prefix }, call);
  const holding = leases.length;
  const summary = `${plural(holding, "machine id")} leased`;
  const trouble = unreadable > 0 ? `${unreadable} unreadable` : "";
  const holders = leases.slice(0, HOLDERS_MAX).map(({ machineId, by, fromMs, untilMs }) => ({
    who: by,
    machineId,
    sinceMs: Math.max(0, nowMs - fromMs),
    expiresAt: dateOf(untilMs),
  }));
  return { ...explanationOf("snowflake", object, summary, trouble), holders, holding };
}

/** Deletes all records, unless a lease is running or begins during the call. */
export async function deleteMachines(
  object: PrimitiveObject,
  call: CallOptions = {},
): Promise<Deleted | Refused<"in-use">> {
  const why = `${object.object} still has leased machine ids: stop their processes first`;
  const inUse = { ok: false, reason: "in-use", why } as const;
  const { revision } = await object.read(object.key("epoch"), call);
  if ((await explainMachines(object, call)).holding > 0) return inUse;
  const key = object.withNamespace(object.prefix);
  const range = { key, end: prefixEnd(key) };
  const reply = object.layer.keyspace.call(
    {
      kind: "txn",
      compare: [{ ...range, result: "less", target: { kind: "mod", value: revision + 1 } }],
      success: [{ kind: "deleteRange", ...range }],
      failure: [],
    },
    call,
  );
  const [response] = (await withObjectName(object, reply)).responses;
  if (response?.kind !== "deleteRange") return inUse;
  return deleteResult(object.object, response.deleted > 0);
}
