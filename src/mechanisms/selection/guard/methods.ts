/** The methods of the guard in the protocol and the CLI. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  deletion,
  explains,
  read,
  stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import { notFound } from "../../kit/object/results.ts";
import { guardDescriptor } from "./descriptor.ts";
import { type GuardExplanation, type GuardHandle, storedGuard } from "./stored-guard.ts";

const token = is.count.describe("the fencing token");
const holder = is.key.describe("the holder of the token, such as the id of its lease");

const handle = (at: Target): GuardHandle => storedGuard(at, at.name);

export const guardApi: Api = {
  descriptor: guardDescriptor,
  explanation: explains<GuardExplanation>()(
    is.object({ ...is.explanation, token: token.optional(), holder: holder.optional() }),
  ),
  methods: {
    admit: write({
      summary: "admit a token, or fail with STALE_TOKEN",
      cost: "1 round trip; 1 flush if the token is higher",
      creates: true,
      room: "reserve",
      idempotent: true,
      input: { token, holder },
      result: is.ok(),
      call: async (at, owner) => {
        await handle(at).admit(owner, at.options);
        return { ok: true };
      },
    }),
    last: read({
      summary: "show the last admitted token and its holder",
      input: {},
      result: z.union([is.ok({ token, holder }), is.refused(["not-found"])]),
      call: async (at) => {
        const last = await handle(at).last(at.options);
        return last ? { ok: true as const, ...last } : notFound(`guard ${at.name}`);
      },
    }),
    delete: deletion("delete the stored token", handle),
  },
  streams: {
    watch: stream({
      summary: "show the last token, then each change",
      cost: "1 poll a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
};
