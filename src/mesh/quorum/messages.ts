/** The requests that a replica of a quorum store answers, and its replies. */
import type { Bytes } from "../../base/bytes.ts";
import {
  booleanCodec,
  bytesCodec,
  oneOf,
  optional,
  struct,
  textCodec,
  uintCodec,
  union,
  type Codec,
} from "../../base/codec.ts";
import type { Vector } from "../../structures/ordering/logical.ts";
import { boundedList } from "../anti-entropy/messages.ts";
import { recordCodec, vectorCodec, type KeyRecord } from "./record.ts";

export const REPLICAS_MAX = 1_000;
export const TIMEOUT_MS_MAX = 3_600_000;

/** How many replicas must answer, whether fallbacks count, and for how long to wait. */
export interface Quorum {
  readonly size: number;
  readonly isSloppy: boolean;
  readonly timeoutMs: number;
}

/** Asks a replica to coordinate a write. A write without a value is a deletion. */
export interface Write {
  readonly kind: "write";
  readonly context: Vector;
  readonly quorum: Quorum;
  readonly value?: Bytes | undefined;
}

export type Command =
  | Write
  | { readonly kind: "read" }
  | { readonly kind: "merge"; readonly record: KeyRecord }
  | { readonly kind: "forget"; readonly entries: Vector };

export interface Request {
  /** The fingerprint of the sender's placement. */
  readonly placement: string;
  readonly key: string;
  readonly command: Command;
}

export type Reply =
  | { readonly kind: "done" }
  | { readonly kind: "record"; readonly record: KeyRecord }
  | { readonly kind: "written"; readonly storedAt: readonly string[]; readonly problems: string }
  /** A replica that refuses a write has neither stored it nor sent it on. */
  | { readonly kind: "refused"; readonly code: RefusalCode; readonly what: string };

const REFUSAL_CODES = ["CONFIG", "TOO_LARGE", "UNAVAILABLE"] as const;
type RefusalCode = (typeof REFUSAL_CODES)[number];

export const requestCodec: Codec<Request> = struct<Request>({
  placement: textCodec,
  key: textCodec,
  command: union<Command>({
    write: struct({
      context: vectorCodec,
      quorum: struct<Quorum>({ size: uintCodec, isSloppy: booleanCodec, timeoutMs: uintCodec }),
      value: optional(bytesCodec),
    }),
    read: struct({}),
    merge: struct({ record: recordCodec }),
    forget: struct({ entries: vectorCodec }),
  }),
});

export const replyCodec: Codec<Reply> = union<Reply>({
  done: struct({}),
  record: struct({ record: recordCodec }),
  written: struct({ storedAt: boundedList(textCodec, REPLICAS_MAX), problems: textCodec }),
  refused: struct({ code: oneOf(REFUSAL_CODES), what: textCodec }),
});

/** Reports whether `key` is text of 1 to 256 characters that has a UTF-8 encoding. */
export function isKey(key: unknown): key is string {
  return typeof key === "string" && key !== "" && key.length <= 256 && !/\p{Surrogate}/u.test(key);
}
