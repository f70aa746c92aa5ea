/** The request and the reply of anti-entropy. The member that answers keeps no state between them. */
import {
  arrayCodec,
  listOf,
  Malformed,
  oneOf,
  optional,
  struct,
  textCodec,
  uintCodec,
  union,
  type Codec,
} from "../../base/codec.ts";
import { DIGITS, type KeyDigest, type Path } from "./merkle-tree.ts";

/** The most items in one list of a message. */
export const ITEMS_MAX = 512;

export interface Entry {
  readonly key: string;
  readonly bytes: Uint8Array;
}

/** Asks whether the keys below `path` have `digest`. */
export interface Question {
  readonly path: Path;
  readonly digest: number;
}

export type Answer =
  | { readonly kind: "same" }
  | { readonly kind: "branches"; readonly digests: readonly number[] }
  | { readonly kind: "keys"; readonly keys: readonly KeyDigest[] };

export interface Request {
  readonly scope: string;
  readonly give: readonly Entry[];
  readonly fetch: readonly string[];
  readonly questions: readonly Question[];
}

/** A member that is `leaving` merges what it gets, but may not pass it on. */
export type Receipt = "refused" | "kept" | "leaving";

/** `fetched` and `answers` follow the order of the request. They end early if the reply is full. */
export interface Reply {
  readonly receipt: Receipt;
  /** How many entries of the request could not be merged, read or sent. */
  readonly skipped: number;
  readonly fetched: readonly { readonly bytes?: Uint8Array | undefined }[];
  readonly answers: readonly Answer[];
}

/** Like `listOf`, but refuses a list of more than `max` items before it reads them. */
export function boundedList<T>(item: Codec<T>, max: number = ITEMS_MAX): Codec<readonly T[]> {
  return {
    ...listOf(item),
    decode: (reader) => {
      const length = reader.uint();
      if (length > max) throw new Malformed("a list is too long");
      return Array.from({ length }, () => item.decode(reader));
    },
  };
}

const pathCodec: Codec<Path> = {
  encode: (writer, path) => textCodec.encode(writer, path),
  decode: (reader) => {
    const path = reader.bytes();
    if (!/^[\da-f]{0,8}$/.test(path)) throw new Malformed("not a path");
    return path;
  },
};

export const requestCodec: Codec<Request> = struct<Request>({
  scope: textCodec,
  give: boundedList(struct<Entry>({ key: textCodec, bytes: arrayCodec })),
  fetch: boundedList(textCodec),
  questions: boundedList(struct<Question>({ path: pathCodec, digest: uintCodec })),
});

export const replyCodec: Codec<Reply> = struct<Reply>({
  receipt: oneOf(["refused", "kept", "leaving"]),
  skipped: uintCodec,
  fetched: boundedList(struct<Reply["fetched"][number]>({ bytes: optional(arrayCodec) })),
  answers: boundedList(
    union<Answer>({
      same: struct({}),
      branches: struct({ digests: boundedList(uintCodec, DIGITS.length) }),
      keys: struct({ keys: boundedList(struct<KeyDigest>({ key: textCodec, digest: uintCodec })) }),
    }),
  ),
});
