/** The methods of the group in the protocol and the CLI. Without the SDK, a member has a deadline. */
import * as z from "zod";
import { ID_LENGTH_MAX, YEAR_MS } from "../../kit/values/arguments.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, stream, type Target, write } from "../../kit/methods/method.ts";
import { groupDescriptor } from "./descriptor.ts";
import type { GroupExplanation } from "./explanation.ts";
import { group, type GroupHandle } from "./group.ts";
import { UNITS_MAX, WEIGHT_MAX } from "./members.ts";

const id = is.word.describe("the id of the lease");
const ttlMs = is.positive.max(YEAR_MS).describe("how long the member lasts from now");
const short = is.word.max(ID_LENGTH_MAX);
const held = z.array(is.object({ partition: is.count, token: is.count })).max(UNITS_MAX);
const lease = is.ok({
  id,
  expiresAt: is.instant.describe("when the member ends, by the backend's clock"),
  partitions: is.count,
  owned: held.describe("the partitions to work on"),
  revoked: held.describe("the partitions to stop working on, and then to name in released"),
});
const notFound = is.refused(["not-found"]);

const member = is.object({
  id: z.string(),
  who: z.string(),
  sinceMs: is.durationMs,
  weight: is.positive,
  zone: z.string().optional(),
  state: z.enum(["active", "leaving", "other-count"]),
  owns: is.count.describe("how many partitions it holds"),
  ranges: z.string().describe("the partitions that it holds, for people to read"),
  expiresAt: is.instant.optional(),
  error: z.string().optional().describe("the last error of a callback that keeps failing"),
});
const partition = is.object({
  partition: is.count,
  state: z.enum(["owned", "moving", "stuck", "failing", "unowned"]),
  owner: z.string().optional().describe("the id of the member that holds it"),
  token: is.count.optional(),
  next: z.string().optional().describe("the id of the member that will claim it"),
});

const handle = (at: Target, partitions?: number): GroupHandle => group(at, at.name, { partitions });

export const groupApi: Api = {
  descriptor: groupDescriptor,
  explanation: explains<GroupExplanation>()(
    is.object({
      ...is.explanation,
      holders: z.array(member).describe("the members that hold a partition"),
      partitions: is.count.describe("the number of partitions in force"),
      members: z.array(member),
      assignment: z.array(partition),
      unreadable: z.array(z.string()).optional(),
    }),
  ),
  methods: {
    lease: write({
      summary: "join until a deadline",
      creates: true,
      room: "reserve",
      input: {
        partitions: is.positive.max(UNITS_MAX).describe("how many partitions the members share"),
        ttlMs,
        weight: is.positive.max(WEIGHT_MAX).optional().describe("the member's share; default 1"),
        zone: short.optional().describe("the member's failure domain"),
        label: short.optional().describe("a description of the member that others see"),
      },
      result: lease,
      call: (at, { partitions, ...options }) =>
        handle(at, partitions).lease({ ...options, ...at.options }),
    }),
    extendLease: write({
      summary: "move a member's deadline, and release and claim partitions",
      positional: ["id", "ttlMs"],
      input: {
        id,
        ttlMs,
        released: held.optional().describe("the revoked partitions on which the work has stopped"),
      },
      result: z.union([lease, notFound]),
      call: (at, { id, ttlMs, released }) =>
        handle(at).extendLease(id, ttlMs, { released, ...at.options }),
    }),
    releaseLease: write({
      summary: "remove a member that has a deadline",
      room: "none",
      positional: ["id"],
      idempotent: true,
      input: { id },
      result: z.union([is.ok(), notFound]),
      call: (at, { id }) => handle(at).releaseLease(id, at.options),
    }),
  },
  streams: {
    watch: stream({
      summary: "show the owners, then each change",
      cost: "1 round trip a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
  sdkOnly: {
    work: [
      "run a function for each partition that this process owns",
      "1 watch; 3 flushes per move",
    ],
  },
};
