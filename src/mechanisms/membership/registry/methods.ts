/** The methods of the registry in the protocol and the CLI. */
import * as z from "zod";
import { YEAR_MS } from "../../kit/values/arguments.ts";
import { limitWait } from "../../kit/object/follow.ts";
import { pageOf, paging, scanPage } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, read, stream, type Target, write } from "../../kit/methods/method.ts";
import { interruptionError } from "../../kit/object/retry-waiting.ts";
import { registryDescriptor } from "./descriptor.ts";
import { MEMBER_STATES, registry, type RegistryHandle } from "./registry.ts";
import type { RegistryExplanation, View } from "./views.ts";

const address = is.word.describe("identifies the member, such as 10.0.0.4:8080");
const epoch = is.count.describe("grows with every change; 0 if nobody has joined");
const member = {
  address,
  meta: is.userValue.optional(),
  by: z.string().describe("the process that registered it"),
  joinedAt: is.instant,
};
const problem = z.string().describe("why it cannot be read");
const state = z.enum(MEMBER_STATES);

const handle = (at: Target): RegistryHandle => registry(at, at.name);

/** Returns the first view whose epoch is above `known`, or the current view after `waitMs`. */
async function viewAfter(at: Target, known: number, waitMs: number): Promise<View> {
  const [layer, { signal, timeoutMs }] = [at.commitment, at.options];
  let view = await handle(at).view(at.options);
  if (view.epoch > known || waitMs === 0) return view;
  const waiting = limitWait(layer, signal, waitMs);
  try {
    for await (view of handle(at).views({ signal: waiting.signal, timeoutMs }))
      if (view.epoch > known) return view;
  } finally {
    waiting.stop();
  }
  if (waiting.signal.aborted && signal?.aborted !== true) return view;
  throw interruptionError({ layer, object: `registry ${at.name}` }, signal);
}

export const registryApi: Api = {
  descriptor: registryDescriptor,
  explanation: explains<RegistryExplanation>()(
    is.object({
      ...is.explanation,
      epoch,
      healthy: is.count,
      unhealthy: is.count,
      unreadable: is.count,
    }),
  ),
  methods: {
    lease: write({
      summary: "add or renew a member until a deadline",
      creates: true,
      room: "reserve",
      positional: ["address"],
      input: {
        address,
        ttlMs: is.positive.max(YEAR_MS).describe("how long it stays; repeat the call before then"),
        meta: is.userValue.optional(),
        healthy: z.boolean().optional().describe("default true"),
      },
      result: is.ok({ expiresAt: is.instant }),
      call: (at, input) => handle(at).lease({ ...input, ...at.options }),
    }),
    releaseLease: write({
      summary: "remove a member that has a deadline",
      room: "none",
      idempotent: true,
      positional: ["address"],
      input: { address },
      result: z.union([is.ok(), is.refused(["not-found"])]),
      call: (at, input) => handle(at).releaseLease(input.address, at.options),
    }),
    view: read({
      summary: "show the members and the epoch",
      cost: "1 round trip per 1,000 members; 1 watch if it has to wait",
      waits: true,
      input: {
        afterEpoch: is.count.optional().describe("wait for a view with a higher epoch"),
        waitMs: is.waitMs,
      },
      result: is.ok({
        epoch,
        members: z.array(is.object(member)).describe("the healthy members"),
        unhealthy: z.array(is.object(member)),
        unreadable: z.array(is.object({ address, problem })),
      }),
      call: async (at, { afterEpoch = -1, waitMs = Infinity }) => ({
        ok: true,
        ...(await viewAfter(at, afterEpoch, waitMs)),
      }),
    }),
    list: read({
      summary: "list the members",
      input: { state: state.optional(), ...paging },
      result: pageOf({
        address,
        state,
        meta: member.meta,
        by: member.by.optional(),
        joinedAt: is.instant.optional(),
        problem: problem.optional(),
      }),
      call: (at, { state: wanted, limit, after }) =>
        scanPage(
          at,
          handle(at).list({ after, ...at.options }),
          limit,
          (each) => each.state === (wanted ?? each.state),
        ),
    }),
    delete: write({
      summary: "delete a registry that has no members",
      destructive: true,
      input: {},
      result: z.union([is.ok(), is.refused(["not-found", "in-use"])]),
      call: (at) => handle(at).delete(at.options),
    }),
  },
  streams: {
    views: stream({
      summary: "show the view, then each later one",
      input: {},
      call: (at) => handle(at).views(at.options),
    }),
    watch: stream({
      summary: "show the number of members, then each change",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
  sdkOnly: {
    join: ["add a member while this process lives", "2 round trips, 1 flush, 1 watch"],
  },
};
