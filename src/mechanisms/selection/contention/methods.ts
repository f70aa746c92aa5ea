/** The parts that the methods of locks, read/write locks, semaphores and elections share. */
import * as z from "zod";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { LEASE_TTL_MS_MAX } from "../../../contract/validate.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  explains,
  type Method,
  read,
  stream,
  type Stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import type { ContenderOptions, NotHeld } from "./api.ts";
import type { LockExplanation, LockParty } from "./explain.ts";
import type { Leasable, LeaseOptions, LockLease } from "./lease.ts";

export const label: z.ZodOptional<z.ZodString> = z
  .string()
  .max(256)
  .optional()
  .describe("a description of the caller that others see");

/** The input field of a method that waits only if the caller asks for it. */
export const waitIfAsked: z.ZodDefault<z.ZodNumber> = is.durationMs
  .default(0)
  .describe("how long to wait for other processes; default 0");

/** The fields that identify the process of a holder or waiter. */
export const processFields: {
  readonly service: z.ZodOptional<z.ZodString>;
  readonly host: z.ZodOptional<z.ZodString>;
  readonly pid: z.ZodOptional<z.ZodNumber>;
  readonly label: z.ZodOptional<z.ZodString>;
} = {
  service: z.string().optional(),
  host: z.string().optional(),
  pid: z.number().optional(),
  label: z.string().optional(),
};

const contender = is.object({
  ...is.party,
  ...processFields,
  mode: z.enum(["read", "write"]).optional(),
  weight: is.positive.optional().describe("how many permits it takes"),
  value: z.string().optional().describe("what a candidate publishes while it leads"),
  leaseId: z.string().optional().describe("the id that extendLease and releaseLease take"),
});

export const lockExplanation: z.ZodType = explains<LockExplanation>()(
  is.object({
    ...is.explanation,
    holders: z.array(contender).describe("the first 100 holders"),
    waiters: z.array(contender).describe("the first 100 waiters"),
    holding: is.count.describe("the number of holders"),
    waiting: is.count.describe("the number of waiters"),
    permits: is.positive.optional().describe("for a semaphore: the number of permits in force"),
  }),
);

const ttlMs = z.number().positive().max(LEASE_TTL_MS_MAX);
const id = is.word.describe("the id of the lease");
const expiresAt = is.instant.describe("when the lease ends, by the backend's clock");
const notFound = is.refused(["not-found"]);

const leaseInput = {
  ttlMs: ttlMs.describe("how long to hold it, from the moment it is granted"),
  waitMs: waitIfAsked,
  label,
};
const slowMs = is.slowMs.describe("a longer wait is trouble; default 5 minutes");

interface Leasing<Own extends z.ZodRawShape, Named extends z.ZodRawShape> {
  readonly summary: string;
  /** The primitive's own input fields of `lease`. */
  readonly input: Own;
  /** Input fields of all three methods, which name further objects. */
  readonly named?: Named;
  /** True if waiters are standbys, for which a long wait is normal. `lease` then omits `slowMs`. */
  readonly hasStandbys?: true;
  lease(
    at: Target,
    input: z.output<z.ZodObject<Own & Named>> & ContenderOptions,
    options: LeaseOptions,
  ): Promise<LockLease | NotHeld>;
  /** Returns a handle for the calls that name a lease by its id. */
  handle(at: Target, named: NoInfer<z.output<z.ZodObject<Named>>>): Omit<Leasable, "lease">;
}

/** Describes `lease`, `extendLease` and `releaseLease`. */
export function leaseMethods<
  Own extends z.ZodRawShape,
  Named extends z.ZodRawShape = Record<never, never>,
>(leasing: Leasing<Own, Named>): Readonly<Record<keyof Leasable, Method>> {
  const named = { ...leasing.named } as Record<never, never>;
  const slow = leasing.hasStandbys ? {} : { slowMs };
  const handle = (at: Target, input: object): Omit<Leasable, "lease"> =>
    leasing.handle(at, input as z.output<z.ZodObject<Named>>);
  return {
    lease: write({
      summary: leasing.summary,
      cost: "1 round trip, 1 flush; 3 round trips, 2 flushes and 2 watches if it has to wait",
      waits: true,
      creates: true,
      room: "reserve",
      input: { ...leaseInput, ...slow, ...leasing.input, ...named } as typeof leaseInput,
      result: z.union([
        is.ok({ id, token: z.int().describe("the fencing token"), expiresAt }),
        is.refused(["held", "timeout"], {
          holder: z.string().optional().describe("the oldest holder"),
          holderToken: z.int().optional(),
        }),
      ]),
      call: (at, { ttlMs, waitMs, ...own }) =>
        leasing.lease(at, own as Parameters<typeof leasing.lease>[1], {
          ttlMs,
          waitMs,
          ...at.options,
        }),
    }),
    extendLease: write({
      summary: "move the deadline of a lease",
      positional: ["id", "ttlMs"],
      input: { id, ttlMs: ttlMs.describe("how long the lease lasts from now"), ...named },
      result: z.union([is.ok({ expiresAt }), notFound]),
      call: (at, { id, ttlMs, ...rest }) => handle(at, rest).extendLease(id, ttlMs, at.options),
    }),
    releaseLease: write({
      summary: "end a lease",
      room: "none",
      positional: ["id"],
      idempotent: true,
      input: { id, ...named },
      result: z.union([is.ok(), notFound]),
      call: (at, { id, ...rest }) => handle(at, rest).releaseLease(id, at.options),
    }),
  };
}

/** Describes the method that shows the leader of an election. */
export function leaderMethod(leaderOf: (at: Target) => Promise<LockParty | undefined>): Method {
  return read({
    summary: "show who leads",
    input: {},
    result: z.union([is.ok(contender.shape), notFound]),
    call: async (at) => {
      const leader = await leaderOf(at);
      if (leader !== undefined) return { ok: true as const, ...leader };
      return { ok: false as const, reason: "not-found" as const, why: "there is no leader" };
    },
  });
}

interface Watchable {
  watch(options: Pick<CallOptions, "signal">): AsyncIterable<unknown>;
}

/** Describes `watch` for a handle that reports each change of its holders and waiters. */
export function watchStream(summary: string, handle: (at: Target) => Watchable): Stream {
  return stream({
    summary,
    input: {},
    call: (at) => handle(at).watch({ signal: at.options.signal }),
  });
}

/** Describes the methods that hold with a session. `wakeUp` is the cost of a wait. */
export function sessionMethods(wakeUp: string): NonNullable<Api["sdkOnly"]> {
  const cost = `1 round trip, 1 flush; ${wakeUp} if it has to wait`;
  return {
    tryAcquire: ["acquire it if it is free in time", cost],
    acquire: ["wait until it is acquired", cost],
    tryRun: [
      "run work while holding it, if it is free in time",
      "as for `tryAcquire`, and a release",
    ],
    run: ["wait for it, and run work while holding it", "as for `acquire`, and a release"],
  };
}
