/** The messages on a connection between two members. */
import {
  arrayCodec,
  oneOf,
  struct,
  textCodec,
  uintCodec,
  union,
  type Codec,
} from "../../base/codec.ts";
import type { ErrorCode, Outcome } from "../../base/errors.ts";
import { type Label, labelCodec } from "./wire.ts";

/** The first message of each side. It is the only one that is never encrypted. */
export interface Hello {
  readonly label: Label;
  /** Where the sender listens. Empty if it is not a member. */
  readonly address: string;
}

export const helloCodec: Codec<Hello> = struct({ label: labelCodec, address: textCodec });

/** Why a request has failed, as `details.reason` of the error. The order is part of the format. */
export const FAILURES: Readonly<Record<FailureReason, readonly [ErrorCode, Outcome]>> = {
  "no-handler": ["UNAVAILABLE", "definite"],
  "invalid-payload": ["INVALID", "definite"],
  overloaded: ["OVERLOADED", "definite"],
  leaving: ["UNAVAILABLE", "definite"],
  "handler-failed": ["UNAVAILABLE", "indefinite"],
  "not-a-member": ["UNAVAILABLE", "definite"],
  unreachable: ["UNAVAILABLE", "definite"],
  "connection-lost": ["UNAVAILABLE", "indefinite"],
  "result-dropped": ["OVERLOADED", "indefinite"],
};

export type FailureReason =
  | "no-handler"
  | "invalid-payload"
  | "overloaded"
  | "leaving"
  | "handler-failed"
  | "not-a-member"
  | "unreachable"
  | "connection-lost"
  | "result-dropped";

export type Answer =
  | { readonly kind: "reply"; readonly body: Uint8Array }
  | { readonly kind: "failure"; readonly reason: FailureReason; readonly what: string };

export type Frame =
  /** The second message of each side. It proves that the sender has the key. */
  | { readonly kind: "identity"; readonly name: string; readonly startId: string }
  | { readonly kind: "gossip"; readonly body: Uint8Array }
  | {
      readonly kind: "request";
      readonly id: number;
      readonly service: string;
      readonly body: Uint8Array;
    }
  | { readonly kind: "cancel"; readonly id: number }
  | { readonly kind: "answer"; readonly id: number; readonly answer: Answer }
  /** Tells the side that dialled that the connection still works. */
  | { readonly kind: "alive" };

export const frameCodec: Codec<Frame> = union<Frame>({
  identity: struct({ name: textCodec, startId: textCodec }),
  gossip: struct({ body: arrayCodec }),
  request: struct({ id: uintCodec, service: textCodec, body: arrayCodec }),
  cancel: struct({ id: uintCodec }),
  answer: struct({
    id: uintCodec,
    answer: union<Answer>({
      reply: struct({ body: arrayCodec }),
      failure: struct({ reason: oneOf(Object.keys(FAILURES) as FailureReason[]), what: textCodec }),
    }),
  }),
  alive: struct({}),
});

export function failed(reason: FailureReason, what: string): Answer {
  return { kind: "failure", reason, what };
}
