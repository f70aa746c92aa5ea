/** The methods of `once` in the protocol and the CLI. */
import * as z from "zod";
import { pageOf, paging, scanPage } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  bulkDeletion,
  explains,
  itemDeletion,
  read,
  stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import { notFound } from "../../kit/object/results.ts";
import { onceDescriptor } from "./descriptor.ts";
import type { OnceExplanation } from "./inspect.ts";
import { once, type OnceHandle } from "./once.ts";

/** Only `begin` applies `keepMs` and `onUnknown`. The record keeps them for the later steps. */
const handle = (at: Target, claimMs?: number): OnceHandle =>
  once(at, at.name, { keepMs: 1, onUnknown: "hold", claimMs });

const lengthMs = is.durationMs.positive();
const claimMs = lengthMs.optional().describe("how long the claim lasts from now; default 10,000");
const claimId = is.text.min(1).describe("the claimId that begin has returned");
const lost = is.refused(["lost"]);
const key = is.text.min(1).describe("the idempotency key");
const state = z.enum(["running", "unknown", "done"]);
const effectKey = z.string().describe("the same for all attempts; pass it on to other services");

const record = {
  key: z.string(),
  state,
  attempt: z.int(),
  effectKey,
  etag: z.string().describe("changes with each attempt, and when the key is done or resolved"),
  claimExpiresAt: is.instant.optional().describe("the deadline of the claim, until it is done"),
  deleteAt: is.instant.optional().describe("absent while the key waits for resolve"),
  result: is.userValue.optional(),
  error: z.string().optional(),
};

export const onceApi: Api = {
  descriptor: onceDescriptor,
  explanation: explains<OnceExplanation>()(
    is.object({
      ...is.explanation,
      keys: is.count,
      unknown: is.count.describe("keys that wait for resolve; counted up to 1,000"),
      unknownKeys: z.array(z.string()).describe("the first 20 of them"),
    }),
  ),
  methods: {
    begin: write({
      summary: "claim a key, or get its stored result",
      waits: true,
      creates: true,
      positional: ["key"],
      input: {
        key,
        keepMs: lengthMs.describe("how long the result is kept"),
        onUnknown: z
          .enum(["rerun", "hold"])
          .describe("after an unknown outcome: let the work run again, or wait for resolve"),
        payload: is.userValue.optional().describe("the request; a key belongs to one payload"),
        claimMs,
        waitMs: is.waitMs.describe("how long to wait for work that is running"),
      },
      result: z.union([
        is.ok({
          duplicate: z.literal(false).describe("do the work now"),
          claimId: z.string().describe("names this claim in extend, finish, fail and forget"),
          effectKey,
          attempt: is.positive,
          expiresAt: is.instant,
        }),
        is.ok({
          duplicate: z.literal(true).describe("the work is already done"),
          value: is.userValue.optional(),
        }),
        is.refused(["in-flight", "mismatch", "unknown"], {
          retryAfterMs: is.durationMs.optional(),
        }),
      ]),
      isStored: async (at, { key }) => (await handle(at).get(key, at.options)) !== undefined,
      call: (at, { key, payload, waitMs, ...policy }) =>
        once(at, at.name, policy).begin(key, { payload, waitMs, ...at.options }),
    }),
    finish: write({
      summary: "store the result of a claimed key",
      idempotent: true,
      positional: ["claimId", "result"],
      input: { claimId, result: is.userValue.optional() },
      result: z.union([is.accepted, lost]),
      call: (at, { claimId, result }) => handle(at).finish(claimId, result, at.options),
    }),
    extend: write({
      summary: "extend the claim on a key",
      positional: ["claimId"],
      input: {
        claimId,
        claimMs: claimMs.describe("the claim lasts at least this long from now; default 10,000"),
      },
      result: z.union([is.ok({ expiresAt: is.instant }), lost]),
      call: (at, { claimId, claimMs }) => handle(at, claimMs).extend(claimId, at.options),
    }),
    fail: write({
      summary: "give up work that may have had its effect",
      idempotent: true,
      positional: ["claimId", "error"],
      input: { claimId, error: is.text.describe("what went wrong; 1,000 characters are kept") },
      result: z.union([is.accepted, lost]),
      call: (at, { claimId, error }) => handle(at).fail(claimId, error, at.options),
    }),
    forget: write({
      summary: "give up work that had no effect",
      idempotent: true,
      positional: ["claimId"],
      input: { claimId },
      result: z.union([is.ok(), lost]),
      call: (at, { claimId }) => handle(at).forget(claimId, at.options),
    }),
    get: read({
      summary: "show one key",
      positional: ["key"],
      input: { key },
      result: z.union([is.ok(record), is.refused(["not-found"])]),
      call: async (at, { key }) => {
        const found = await handle(at).get(key, at.options);
        return found === undefined ? notFound(`key ${key}`) : { ok: true as const, ...found };
      },
    }),
    list: read({
      summary: "list the keys",
      cost: "1 round trip for 32 keys",
      input: {
        state: state.optional().describe("only this state; an empty page can have a `next`"),
        ...paging,
      },
      result: pageOf(record),
      call: (at, { state, limit, after }) =>
        scanPage(
          at,
          handle(at).list({ after, ...at.options }),
          limit,
          (each) => each.state === (state ?? each.state),
        ),
    }),
    resolve: write({
      summary: "decide a key whose outcome is unknown",
      cost: "2 round trips, 1 flush",
      positional: ["key", "decision"],
      destructive: true,
      room: "reserve",
      preview: "get",
      input: {
        key,
        decision: z
          .union([z.literal("rerun"), is.object({ result: is.userValue })])
          .describe('"rerun" lets the work run again; {"result": …} stores its result'),
        ifMatch: is.ifMatch,
      },
      result: z.union([is.accepted, is.refused(["not-found", "conflict", "changed"])]),
      call: (at, { key, decision, ifMatch }) =>
        handle(at).resolve(key, decision, { ifMatch, ...at.options }),
    }),
    delete: write({
      ...itemDeletion,
      summary: "delete a key that is done, so that its work can run again",
      cost: "2 round trips, 1 flush",
      positional: ["key"],
      input: { key, ifMatch: is.ifMatch },
      result: z.union([is.accepted, is.refused(["not-found", "open", "changed"])]),
      call: (at, { key, ifMatch }) => handle(at).delete(key, { ifMatch, ...at.options }),
    }),
    deleteAll: bulkDeletion("delete all keys that are done", "3 round trips for 32 keys", handle),
  },
  streams: {
    watch: stream({
      summary: "show the counts, then each change",
      cost: "2 round trips a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
  sdkOnly: { run: ["run work once for a key", "2 round trips, 2 flushes"] },
};
