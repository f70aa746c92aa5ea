/** The methods of leased Snowflake ids in the protocol and the CLI. */
import * as z from "zod";
import { MACHINE_IDS } from "./id.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, stream, write } from "../../kit/methods/method.ts";
import { snowflakeDescriptor } from "./descriptor.ts";
import type { SnowflakeExplanation } from "./machines.ts";
import { TTL_MS_MAX } from "./procedures.ts";
import { leasedSnowflake } from "./snowflake.ts";

export const snowflakeApi: Api = {
  descriptor: snowflakeDescriptor,
  explanation: explains<SnowflakeExplanation>()(
    is.object({
      ...is.explanation,
      holders: z.array(is.object({ ...is.party, machineId: z.int() })).describe("the first 100"),
      holding: is.count.describe("the number of machine ids that are leased"),
    }),
  ),
  methods: {
    lease: write({
      summary: "lease or renew a machine id, for a generator of your own",
      creates: true,
      room: "reserve",
      input: {
        id: is.word.optional().describe("the lease to renew; the machine id can change"),
        ttlMs: is.positive.max(TTL_MS_MAX).optional().describe("how long it lasts; default 30 s"),
        machines: is.positive.max(MACHINE_IDS).optional().describe("use machine ids below this"),
        epoch: is.instant.optional().describe("the time from which ids count; default 2020-01-01"),
      },
      result: z.union([
        is.ok({
          id: is.word,
          machineId: is.count,
          startsAt: is.instant.describe("the first timestamp that an id may have"),
          expiresAt: is.instant.describe("the timestamp of every id must be earlier"),
        }),
        is.refused(["full"], { retryAfterMs: is.durationMs }),
      ]),
      call: (at, { id, ...options }) =>
        leasedSnowflake(at, at.name, options).lease({ id, ...at.options }),
    }),
    delete: write({
      summary: "delete it, unless a machine id is leased",
      cost: "3 round trips, 1 flush",
      destructive: true,
      input: {},
      result: z.union([is.ok(), is.refused(["not-found", "in-use"])]),
      call: (at) => leasedSnowflake(at, at.name).delete(at.options),
    }),
  },
  streams: {
    watch: stream({
      summary: "show the leases, then each change",
      cost: "1 round trip a second",
      input: {},
      call: (at) => leasedSnowflake(at, at.name).watch(at.options),
    }),
  },
  sdkOnly: {
    next: ["return a unique id", "1 round trip and 1 flush for each renewal"],
    parse: ["split an id into time, machine id and sequence", "none"],
  },
};
