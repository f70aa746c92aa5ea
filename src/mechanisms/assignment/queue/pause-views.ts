/** What the clients of queues and sagas read about the pauses of snoozes, and the overrides of tenants. */
import type { Bytes } from "../../../base/bytes.ts";
import { joinFacts } from "../../kit/methods/explanation.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { withoutUndefined } from "../../kit/object/results.ts";
import { readJson } from "../../kit/records/record.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import type { TenantLimits } from "./definition.ts";
import { partText, ranges } from "./layout.ts";
import { read } from "./longest-wait.ts";
import { pauseSchema, scopeAt } from "./pauses.ts";
import { limitsSchema } from "./policy.ts";

/** A pause that a `Snooze` has begun. With neither `tenant` nor `key`, it holds back all work. */
export interface PauseInfo {
  readonly tenant?: string | undefined;
  readonly key?: string | undefined;
  readonly since: Date;
  readonly until: Date;
  /** The job, message or run whose snooze has set `until`. */
  readonly id: string;
  /** Its process, such as `billing@pod-7`. */
  readonly by: string;
  readonly reason?: string | undefined;
}

/** The limits that `override` has given to one tenant. */
export interface TenantOverride extends Pick<TenantLimits, "concurrency" | "rate"> {
  readonly tenant: string;
}

/** What `explain` says about exceptions to the policy. */
export interface ExceptionsInfo {
  /** Up to 100 pauses that snoozes have begun. Absent if there are none. */
  readonly pauses?: readonly PauseInfo[] | undefined;
  /** Up to 100 tenants that have limits of their own. Absent if there are none. */
  readonly tenantOverrides?: readonly TenantOverride[] | undefined;
}

export const EXCEPTIONS_MAX = 100;

/** The entries of `ranges.pauses` or `ranges.overridden`. */
type Entries = readonly { readonly rest: string; readonly value: Bytes }[];

/** Cost: one round trip. */
export async function readExceptions(
  on: PrimitiveObject,
  call: CallOptions,
): Promise<ExceptionsInfo> {
  const starts = [ranges.pauses, ranges.overridden].map((part) => on.withNamespace(on.key(part)));
  const all = starts.map((key) => ({
    key,
    end: prefixEnd(key),
    limit: EXCEPTIONS_MAX,
    skipCount: true,
  }));
  const { pages } = await read(on, all, call);
  const [paused = [], overridden = []] = pages.map((kvs, at) =>
    kvs.map(({ key, value }) => ({ rest: key.slice(starts[at]?.length), value })),
  );
  return exceptionsOf(paused, overridden);
}

export function exceptionsOf(paused: Entries, overridden: Entries): ExceptionsInfo {
  const pauses = paused.flatMap(({ rest, value }) => {
    const [{ tenant, key }, pause] = [scopeAt(rest), readJson(value, pauseSchema)];
    if (pause === undefined) return [];
    const times = { since: dateOf(pause.since), until: dateOf(pause.until) };
    return withoutUndefined({ tenant: partText(tenant), key: partText(key), ...pause, ...times });
  });
  const tenantOverrides = overridden.map(({ rest, value }) => ({
    tenant: partText(rest) ?? "",
    ...readJson(value, limitsSchema),
  }));
  return {
    ...(pauses.length > 0 && { pauses }),
    ...(tenantOverrides.length > 0 && { tenantOverrides }),
  };
}

/** Describes the widest pause, such as `job #4 has paused tenant acme until 2026-03-01T09:00:00.000Z`. */
export function describePauses(item: string, { pauses = [] }: ExceptionsInfo): string | undefined {
  const whole = pauses.find(({ tenant, key }) => (tenant ?? key) === undefined);
  const widest = whole ?? pauses.find(({ tenant }) => tenant !== undefined) ?? pauses[0];
  if (widest === undefined) return undefined;
  const { id, tenant, key, until, reason } = widest;
  const part = tenant === undefined ? `key ${key}` : `tenant ${tenant}`;
  const what = `${item} ${id} has paused ${whole ? "it" : part} until ${until.toISOString()}`;
  const others = pauses.length - 1;
  return joinFacts(
    reason === undefined ? what : `${what} (${reason})`,
    others > 0 &&
      `${pauses.length === EXCEPTIONS_MAX ? "at least " : ""}${others} more ${others === 1 ? "pause" : "pauses"}`,
  );
}

export function describeOverrides({ tenantOverrides = [] }: ExceptionsInfo): string | undefined {
  const [first, ...others] = tenantOverrides;
  if (first === undefined) return undefined;
  const more = others.length > 0 ? ` and ${others.length} more` : "";
  return `limits overridden for tenant ${first.tenant}${more}`;
}
