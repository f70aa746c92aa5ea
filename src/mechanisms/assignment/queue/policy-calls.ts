/** The calls that change the stored policy of a queue, an outbox or a saga, or end its pauses. */
import { utf8 } from "../../../base/bytes.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import type { Accepted } from "../../kit/object/results.ts";
import {
  LIMIT_OPTIONS,
  type QueueOptions,
  requirePolicy,
  type TenantLimits,
} from "./definition.ts";
import { type DefinedPolicy, FUNCTIONS, policyFields, policyOf, type PolicyOf } from "./policy.ts";
import { type PolicyStep, queueSteps, type TenantOverrideStep } from "./procedures.ts";
import type { Scope } from "./pauses.ts";
import { partOf } from "./producer.ts";
import { splitTenant, type TenantOptions } from "./tenant-views.ts";

/** The limits that an operator can override. In a saga, they count steps. */
export interface PolicyOverride extends Pick<QueueOptions<never>, "concurrency" | "rate"> {
  /** The limits of each tenant. Not for an outbox. Default: no change. */
  readonly perTenant?: Pick<TenantLimits, "concurrency" | "rate"> | undefined;
}

/** What `explain` says about the policy. */
export interface PolicyInfo<Options = QueueOptions<never>> {
  /** The policy in force, as it was defined. Absent if none is stored, so the defaults apply. */
  readonly policy?: PolicyOf<Options> | undefined;
  /** The limits that replace those of `policy`. Absent if there is no override. */
  readonly override?: PolicyOverride | undefined;
}

export interface ResumeOptions extends TenantOptions {
  /** Ends the pause that a `Snooze` has given this ordering key. Not with `tenant`. Default: no key. */
  readonly key?: string | number | undefined;
}

/** Each method costs one round trip and flush, and is safe to repeat. */
export interface PolicyMethods<Options> {
  /**
   * Replaces the whole stored policy, by default with that of this handle. Workers whose definitions
   * have appeared before do not undo that. Throws INVALID for an invalid option.
   */
  setPolicy(policy?: PolicyOf<Options>, options?: CallOptions): Promise<Accepted>;
  /**
   * Replaces limits of the policy for all workers, through deployments, until `clearOverride`. A
   * limit that you leave out keeps its earlier override. Running work is not stopped.
   *
   * With the option `tenant`, `concurrency` and `rate` replace those of `perTenant` for that tenant.
   */
  override(limits: PolicyOverride, options?: TenantOptions): Promise<Accepted>;
  /** Lets the limits of the policy apply again. The override of a tenant ends only with `tenant`. */
  clearOverride(options?: TenantOptions): Promise<Accepted>;
}

/** Checks the options of one kind of object, and returns them. */
export type Define = (name: string, options: QueueOptions<unknown>) => QueueOptions<never>;

export class PolicyCalls {
  readonly #on: PrimitiveObject;
  readonly #definition: QueueOptions<never>;
  readonly #define: Define;

  constructor(on: PrimitiveObject, definition: QueueOptions<never>, define: Define) {
    [this.#on, this.#definition, this.#define] = [on, definition, define];
  }

  async setPolicy(
    given: DefinedPolicy = policyOf(this.#definition) ?? {},
    call?: CallOptions,
  ): Promise<Accepted> {
    const on = this.#on;
    requireKnownOptions(on.object, given, policyFields);
    const options: Record<string, unknown> = { ...given };
    for (const name of FUNCTIONS)
      if (given[name] === true) options[name] = String;
      else if (given[name] !== undefined) throw on.invalidValue(name, given[name], "Give true.");
    const policy = policyOf(this.#define(on.name, options)) ?? {};
    return await send(on, { do: "setPolicy", policy }, call);
  }

  async override(limits: PolicyOverride, given: TenantOptions = {}): Promise<Accepted> {
    // An operator need not wait for a backlog of staged calls, because they change no limit.
    const on = this.#on.unordered;
    const [tenant, call] = splitTenant(on, given);
    const hasTenants = on.itemName !== "message" && tenant === undefined;
    const names = hasTenants ? { ...LIMIT_OPTIONS, perTenant: true } : LIMIT_OPTIONS;
    requireKnownOptions<object>(on.object, limits, names);
    const { perTenant = {} } = limits;
    requireKnownOptions(`${on.object}, perTenant`, perTenant, LIMIT_OPTIONS);
    if (
      (limits.concurrency ?? limits.rate ?? perTenant.concurrency ?? perTenant.rate) === undefined
    )
      throw on.invalid("the override is empty", "Give concurrency or rate, or clear the override.");
    requirePolicy(on.object, { ...limits, tenant: String });
    if (tenant === undefined)
      return await send(on, { do: "override", limits: { ...limits } }, call);
    return await send(
      on,
      { do: "overrideTenant", tenant: utf8(tenant), limits: { ...limits } },
      call,
    );
  }

  async clearOverride(given: TenantOptions = {}): Promise<Accepted> {
    const on = this.#on.unordered;
    const [tenant, call] = splitTenant(on, given);
    if (tenant === undefined) return await send(on, { do: "override" }, call);
    return await send(on, { do: "overrideTenant", tenant: utf8(tenant) }, call);
  }

  async resume(given: ResumeOptions = {}): Promise<Accepted> {
    const on = this.#on;
    const [tenant, options] = splitTenant(on, given);
    if (on.itemName === "run" || !Object.hasOwn(options ?? {}, "key"))
      return await send(on, { do: "resume", tenant: tenant && utf8(tenant) }, options);
    if (tenant !== undefined)
      throw on.invalid("was given both tenant and key", "Give one of them.");
    const { key, ...call } = options;
    return await send(on, { do: "resume", key: partOf(on, "key", key, true) }, call);
  }
}

type Step = PolicyStep | TenantOverrideStep | ({ readonly do: "resume" } & Scope);

async function send(on: PrimitiveObject, step: Step, call?: CallOptions): Promise<Accepted> {
  const reply = await on.step(queueSteps, { ...step, prefix: on.prefix }, call);
  return { ok: true, duplicate: reply.is === "ok" && reply.duplicate === true };
}
