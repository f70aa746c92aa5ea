/**
 * Snowflake ids whose machine id is leased from the backend: unique, 64 bits, and roughly ordered
 * by time. `procedures.ts` says why they are unique, and `generator.ts` makes them.
 *
 * The lease has a deadline and needs no session. All handles of one connection share it.
 *
 * Rules: FLAKE-1 to FLAKE-5.
 */
import { fail } from "../../../base/errors.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { DEFAULT_EPOCH_MS, MACHINE_IDS, splitSnowflakeId } from "./id.ts";
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import { classOf } from "../../../contract/json-data.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { processName } from "../../kit/worker/attempt-history.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { lru } from "../../kit/object/lru.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  type Kind,
  objectOf,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import type { Deleted } from "../../kit/object/results.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { Generator } from "./generator.ts";
import { deleteMachines, explainMachines, type SnowflakeExplanation } from "./machines.ts";
import { lease, type LeaseArgs, TTL_MS_MAX } from "./procedures.ts";

export const SNOWFLAKE: Kind = { name: "snowflake", requires: { consistency: "linearizable" } };

export interface SnowflakeOptions {
  /** The time from which ids count, for 69 years. It is stored. Default: 2020-01-01T00:00:00Z. */
  readonly epoch?: Date | undefined;
  /** Leases only machine ids below this, and leaves the rest to other generators. Default: 1,024. */
  readonly machines?: number | undefined;
  /**
   * How long a lease lasts, in ms. A busy process can outlast an outage of two thirds of it. An idle
   * or dead process keeps its machine id this long. Default: 30,000.
   */
  readonly ttlMs?: number | undefined;
}

/** The right to make ids with `machineId` and a timestamp from `startsAt` to before `expiresAt`. */
export interface MachineLease {
  readonly ok: true;
  /** Pass it to `lease` to renew. */
  readonly id: string;
  readonly machineId: number;
  readonly startsAt: Date;
  readonly expiresAt: Date;
}

export interface SnowflakeHandle {
  readonly name: string;
  /**
   * Returns an id that no other call gets. Cost: none, except 1 round trip and 1 flush for the
   * first id and after an idle time. Renewals run in the background.
   *
   * Every error is definite. OVERLOADED means that all machine ids are leased.
   */
  next(options?: CallOptions): Promise<bigint>;
  /** Splits an id, given as a bigint or a decimal string, into its parts. Does no I/O. */
  parse(id: bigint | string): {
    readonly time: Date;
    readonly machineId: number;
    readonly sequence: number;
  };
  /**
   * Leases a machine id for a generator of your own. With `id`, renews that lease, or returns a new
   * one if another process has taken its machine id. Cost: 1 round trip and 1 flush.
   */
  lease(
    options?: CallOptions & {
      /** The id of the lease to renew. */
      readonly id?: string | undefined;
    },
  ): Promise<MachineLease | (Refused<"full"> & { readonly retryAfterMs: number })>;
  /** Deletes the epoch and the ended leases, unless a lease is running. Cost: 3 round trips. */
  delete(options?: CallOptions): Promise<Deleted | Refused<"in-use">>;
  /** Describes the leased machine ids. Cost: one round trip. */
  explain(options?: CallOptions): Promise<SnowflakeExplanation>;
  /** Yields the result of `explain` now and after changes, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<SnowflakeExplanation, void>;
}

/** Returns a source of Snowflake ids that leases its machine id. Does no I/O. Throws INVALID. */
export function leasedSnowflake(
  on: OnCommitment,
  name: Name,
  options: SnowflakeOptions = {},
): SnowflakeHandle {
  const object = objectOf(on, SNOWFLAKE, name);
  const settings = readSettings(object, options);
  const { epochMs, machines } = settings;
  const { clock, entropy } = object.layer;
  const cacheKey = `snowflake ${epochMs} ${machines} ${object.withNamespace(object.prefix)}`;
  let shared: Generator | undefined;
  const generatorOf = (): Generator =>
    (shared ??= lru(object.layer, cacheKey, new Generator(epochMs)));
  const take = (): bigint | undefined =>
    generatorOf().storeEpoch === epochOf(object.layer)
      ? generatorOf().take(clock.monotonicMs())
      : undefined;
  const fill = (call: CallOptions): Promise<void> => renew(object, settings, generatorOf(), call);
  return {
    name: object.name,
    next: async (call) => {
      requireCallOptions(object.object, call, {});
      const [generator, id] = [generatorOf(), take()];
      if (id === undefined) return await generator.refill.wait(object, call ?? {}, fill, take);
      if (generator.shouldRenew(clock.monotonicMs())) generator.refill.startEarly(object, fill);
      return id;
    },
    parse: (id) => {
      const parts = splitSnowflakeId(id);
      if (parts === undefined)
        throw object.invalidValue("id", id, "Give a bigint or decimal text.");
      const { timeMs, ...rest } = parts;
      return { time: dateOf(epochMs + timeMs), ...rest };
    },
    lease: async (given = {}) => {
      requireCallOptions(object.object, given, { id: true });
      const { id = randomId(entropy), ...call } = given;
      // A short id that a user has made up could belong to two processes.
      if (typeof id !== "string" || !/^[0-9a-z]{16,32}$/.test(id))
        throw object.invalidValue("id", id, "Give the id of an earlier lease.");
      const reply = await object.run(lease, { ...settings, holder: id }, call);
      if ("retryAfterMs" in reply)
        return { ok: false, reason: "full", why: allLeased(machines), ...reply };
      const { machineId, fromMs, untilMs } = reply;
      return { ok: true, id, machineId, startsAt: dateOf(fromMs), expiresAt: dateOf(untilMs) };
    },
    delete: (call) => deleteMachines(object, call),
    explain: (call) => explainMachines(object, call),
    watch: (call) => watchExplanation(object, call, () => explainMachines(object, call)),
  };
}

type Settings = Omit<LeaseArgs, "holder" | "previous">;

const allLeased = (machines: number): string => `all ${machines} machine ids are leased`;

async function renew(
  object: PrimitiveObject,
  settings: Settings,
  generator: Generator,
  call: CallOptions,
): Promise<void> {
  const { clock, entropy } = object.layer;
  const holder = (generator.holder ??= randomId(entropy));
  const epoch = epochOf(object.layer);
  const sentAt = clock.monotonicMs();
  const reply = await object.run(
    lease,
    { ...settings, holder, previous: generator.machineId },
    call,
  );
  if ("retryAfterMs" in reply)
    throw fail("OVERLOADED", {
      object: object.object,
      what: `${allLeased(settings.machines)}; the first lease can end in ${reply.retryAfterMs} ms`,
      remedy: "Try again then. If many processes are short-lived, lower ttlMs.",
      details: reply,
    });
  generator.accept(reply, sentAt, settings.ttlMs);
  generator.storeEpoch = epoch;
  const { behindMs } = generator;
  if (behindMs === 0) return;
  throw fail("UNAVAILABLE", {
    object: object.object,
    outcome: "definite",
    what: "its last id is ahead of the backend's clock by more than ttlMs",
    remedy: "Try again when the clock has caught up.",
    details: { retryAfterMs: behindMs },
  });
}

function readSettings(object: PrimitiveObject, options: SnowflakeOptions): Settings {
  requireKnownOptions(object.object, options, { epoch: true, machines: true, ttlMs: true });
  const { epoch = dateOf(DEFAULT_EPOCH_MS), machines = MACHINE_IDS, ttlMs = 30_000 } = options;
  if (classOf(epoch) !== "Date" || Number.isNaN(Number(epoch)))
    throw object.invalidValue("epoch", epoch, "Give a valid Date.");
  for (const [what, given, max] of [
    ["machines", machines, MACHINE_IDS],
    ["ttlMs", ttlMs, TTL_MS_MAX],
  ] as const) {
    object.requireCount(what, given);
    if (given > max) throw object.invalid(`${what} is ${given}`, `Give at most ${max}.`);
  }
  const { prefix } = object;
  return { prefix, by: processName(object), epochMs: Number(epoch), machines, ttlMs };
}
