/** The methods of the outbox in the protocol and the CLI. */
import * as z from "zod";
import { policyFields } from "../../assignment/queue/add-fields.ts";
import {
  CLAIM_COST,
  claimId,
  claimInput,
  claimMethods,
  claims,
  settled,
} from "../../assignment/queue/claim-methods.ts";
import { explanation, jobMethods, jobStreams } from "../../assignment/queue/job-methods.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, type Target, write } from "../../kit/methods/method.ts";
import { outboxDescriptor } from "./descriptor.ts";
import { outbox, type OutboxHandle } from "./outbox.ts";
import {
  handlerPolicy,
  policyMethods,
  queuePolicy,
} from "../../assignment/queue/policy-methods.ts";

const handle = (at: Target): OutboxHandle => outbox(at, at.name);

const messages = {
  item: "message",
  handle,
  missing: "delivered messages are deleted",
  retryAll: "send all failed and delayed messages now",
} as const;

const { key, retry, attemptTimeoutMs } = policyFields;

export const outboxApi: Api = {
  descriptor: outboxDescriptor,
  explanation,
  methods: {
    publish: write({
      summary: "publish a message",
      creates: true,
      positional: ["payload"],
      input: {
        payload: is.userValue.optional(),
        id: is.word
          .optional()
          .describe("the id by which receivers drop duplicates; default random"),
        key,
        retry,
        attemptTimeoutMs,
      },
      result: is.accepted.extend({ id: z.string() }),
      call: (at, { payload, ...options }) =>
        handle(at).publish(payload, { ...options, ...at.options }),
    }),
    claim: write({
      summary: "claim messages to send until a deadline",
      cost: CLAIM_COST,
      room: "reserve",
      waits: true,
      creates: true,
      input: claimInput,
      result: is.ok({ messages: claims }),
      call: (at, options) => handle(at).claim({ ...options, ...at.options }),
    }),
    complete: write({
      summary: "mark a claimed message as delivered",
      idempotent: true,
      positional: ["claimId"],
      input: { claimId },
      result: settled,
      call: (at, { claimId }) => handle(at).complete(claimId, at.options),
    }),
    ...claimMethods("message", handle),
    ...jobMethods(messages),
    ...policyMethods(queuePolicy.pick({ key: true }).extend(handlerPolicy), handle),
  },
  streams: jobStreams(messages),
  sdkOnly: { relay: ["send each message", "1 round trip and 1 flush for many messages"] },
};
