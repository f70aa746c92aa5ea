/** What the clients of queues and sagas read about tenants. */
import type { Bytes } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { keyPart } from "../../kit/values/name.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { keys, partText } from "./layout.ts";
import type { DefinedPolicy } from "./policy.ts";
import { partOf } from "./producer.ts";
import { tenantOf } from "./tenants.ts";

export interface TenantOptions extends CallOptions {
  /**
   * Limits the call to this tenant. Its cost then does not depend on the others. The value `undefined`
   * throws INVALID, so that a missing value cannot select all tenants. Default: no limit.
   */
  readonly tenant?: string | number | undefined;
}

/** The unfinished jobs of a tenant, or its steps in a saga. */
export interface TenantInfo {
  readonly tenant: string;
  /** Those that are ready, delayed, parked or blocked. */
  readonly waiting: number;
  readonly running: number;
}

const LARGEST = 10;

/** Separates the tenant, escaped for a key, from the other options. Throws INVALID for an invalid one. */
export function splitTenant<O extends TenantOptions>(
  on: PrimitiveObject,
  options: O,
): [tenant: string | undefined, others: Omit<O, "tenant">] {
  if (!Object.hasOwn(options ?? {}, "tenant")) return [undefined, options];
  const { tenant, ...others } = options;
  if (on.itemName === "message") throw on.invalid("has no tenants", "Leave out tenant.");
  return [partOf(on, "tenant", tenant, true) && keyPart(String(tenant)), others];
}

/** Describes the `maxWaiting` that refuses new work now, if any. */
export function describeFull(
  waiting: number,
  tenants: readonly TenantInfo[] = [],
  { maxWaiting = Infinity, perTenant }: DefinedPolicy = {},
): string | undefined {
  if (waiting >= maxWaiting) return `full (maxWaiting is ${maxWaiting})`;
  const most = perTenant?.maxWaiting ?? Infinity;
  const full = tenants.find((each) => each.waiting >= most);
  return full && `tenant ${full.tenant} is full (perTenant.maxWaiting is ${most})`;
}

/** Returns the tenant in an entry of `ranges.largest` or `ranges.pausedTenants`. */
export function tenantAt(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

/** Reads the largest tenants. `entries` is the start of their index. Cost: one round trip, if any. */
export async function largestTenants(
  on: PrimitiveObject,
  entries: readonly string[],
  call: CallOptions,
): Promise<{ readonly tenants?: readonly TenantInfo[] }> {
  if (entries.length === 0) return {};
  const [names, prefix] = [entries.map(tenantAt), on.withNamespace(on.prefix)];
  const success = names.map(
    (name) => ({ kind: "range", key: (prefix + keys.usage(name)) as Bytes }) as const,
  );
  const { responses } = await on.call({ kind: "txn", compare: [], success, failure: [] }, call);
  const all = responses.flatMap((each, at) => {
    const { waiting, running } = tenantOf(each.kind === "range" ? each.kvs[0]?.value : undefined);
    return waiting + running > 0 ? { tenant: partText(names[at]) ?? "", waiting, running } : [];
  });
  all.sort((a, b) => b.waiting + b.running - a.waiting - a.running);
  return { tenants: all.slice(0, LARGEST) };
}

export function tenantTables({ tenants = [] }: { readonly tenants?: readonly TenantInfo[] }) {
  return [tenants.map((each) => ({ ...each }))];
}
