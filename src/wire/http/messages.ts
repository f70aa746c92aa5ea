/**
 * The messages between the HTTP backend and the keyspace route. They are private to the SDK, and
 * use the codecs of the native protocol.
 *
 * Format:
 * - A request is a POST of `{"version": 2, "message": "<base64>"}`.
 * - A response is an event stream with one `data: <base64>` event for each message. Proxies do not
 *   buffer this type, and a reader can tell a whole event from a cut one.
 */
import { fromBase64, toBase64 } from "../../base/base64.ts";
import { type Bytes, fromArray, toArray } from "../../base/bytes.ts";
import {
  booleanCodec,
  ByteReader,
  ByteWriter,
  listOf,
  Malformed,
  oneOf,
  struct,
  uintCodec,
  union,
  type Codec,
} from "../../base/codec.ts";
import type { Failure } from "../../base/errors.ts";
import type { Lineage, Skips } from "../../contract/epoch.ts";
import {
  CONSISTENCY,
  DURABILITY,
  FENCING,
  TIME,
  WATCH,
  type Guarantee,
} from "../../contract/guarantee.ts";
import type { WatchBatch, WatchRequest } from "../../contract/keyspace.ts";
import {
  failureCodec,
  requestCodec,
  requestKindCodec,
  responseCodecs,
} from "../../contract/request-codec.ts";
import type { Request, Response } from "../../contract/requests.ts";
import type { GuardState, JoinOptions } from "../../contract/sql.ts";
import { watchBatchCodec, watchRequestCodec } from "../native/messages.ts";

/** Increment it whenever the encoding of a message changes. */
const VERSION = 2;
/** The route's path below the handler's base path. */
export const KEYSPACE_PATH = "/v1/keyspace";
export const EVENT_STREAM = "text/event-stream";
/** The longest request body. The handler has this limit on all its routes. */
export const BODY_BYTES_MAX: number = 5 << 20;
/** The most bytes of keys and values in one response or watch batch. */
export const RESPONSE_BYTES_MAX: number = 32 << 20;
/** The longest time for which the route works on one call. */
export const CALL_MS_MAX = 60_000;
/** The route sends a message on each watch at least this often. */
export const PING_MS = 5_000;

/** A `run` request with this procedure name carries an `SqlCall`. */
export const SQL_CALL = "sql";

/** A method of `SqlSupport` or of its `GuardTable`, with its arguments. */
export type SqlCall =
  | { readonly do: "awaitStaged"; readonly of?: JoinOptions | undefined }
  | { readonly do: "refusals"; readonly of: JoinOptions }
  | { readonly do: "peek"; readonly of: JoinOptions; readonly keys: readonly Bytes[] }
  | { readonly do: "last" | "clear"; readonly key: Bytes }
  | ({ readonly do: "raise"; readonly key: Bytes } & GuardState);

export type ClientMessage =
  | { readonly kind: "hello" }
  | { readonly kind: "call"; readonly request: Request; readonly timeoutMs: number }
  | { readonly kind: "watch"; readonly request: WatchRequest };

export type ServerMessage =
  | { readonly kind: "hello"; readonly guarantee: Guarantee; readonly hasSql: boolean }
  | { readonly kind: "response"; readonly of: Request["kind"]; readonly response: Response }
  /** Precedes `response` and `started`, so that the client notices lost writes first. */
  | ({ readonly kind: "lineage" } & Lineage)
  /** Ends a call or a watch. SHUTDOWN means that the handler stops, and another may take over. */
  | { readonly kind: "failed"; readonly failure: Failure }
  | { readonly kind: "started"; readonly revision: number }
  | { readonly kind: "batch"; readonly batch: WatchBatch }
  | { readonly kind: "ping" };

const clientCodec: Codec<ClientMessage> = union<ClientMessage>({
  hello: struct<object>({}),
  call: struct({ request: requestCodec, timeoutMs: uintCodec }),
  watch: struct({ request: watchRequestCodec }),
} as Parameters<typeof union<ClientMessage>>[0]);

const responseCodec: Codec<{ readonly of: Request["kind"]; readonly response: Response }> = {
  encode: (writer, { of, response }) => {
    requestKindCodec.encode(writer, of);
    (responseCodecs[of] as Codec<Response>).encode(writer, response);
  },
  decode: (reader) => {
    const of = requestKindCodec.decode(reader);
    return { of, response: responseCodecs[of].decode(reader) };
  },
};

const guaranteeCodec = struct<Guarantee>({
  consistency: oneOf(CONSISTENCY),
  durability: oneOf(DURABILITY),
  time: oneOf(TIME),
  fencing: oneOf(FENCING),
  watch: oneOf(WATCH),
});

const skipCodec: Codec<Skips[number]> = {
  encode: (writer, [kept, resumed]) =>
    [kept, resumed].forEach((revision) => uintCodec.encode(writer, revision)),
  decode: (reader) => [uintCodec.decode(reader), uintCodec.decode(reader)],
};

const serverCodec: Codec<ServerMessage> = union<ServerMessage>({
  hello: struct({ guarantee: guaranteeCodec, hasSql: booleanCodec }),
  response: responseCodec,
  failed: struct({ failure: failureCodec }),
  started: struct({ revision: uintCodec }),
  batch: struct({ batch: watchBatchCodec }),
  ping: struct<object>({}),
  lineage: struct<Lineage>({ store: uintCodec, skips: listOf(skipCodec) }),
} as Parameters<typeof union<ServerMessage>>[0]);

/** Returns the body of a request. Throws if a field does not have its declared type. */
export function encodeBody(message: ClientMessage): string {
  return `{"version":${VERSION},"message":"${encode(clientCodec, message)}"}`;
}

/** Reads the parsed JSON of a request. Throws `Malformed`. */
export function decodeBody(body: unknown): ClientMessage {
  const { version, message } = (body ?? {}) as Readonly<Record<string, unknown>>;
  if (version !== VERSION) throw new Malformed(`a version other than ${VERSION}`);
  if (typeof message !== "string") throw new Malformed("no message");
  return decode(clientCodec, message);
}

const DATA = "data: ";

export function encodeEvent(message: ServerMessage): string {
  return `${DATA}${encode(serverCodec, message)}\n\n`;
}

/** Yields the messages of a response, and drops a last event that is cut. Throws `Malformed`. */
export async function* decodeEvents(chunks: AsyncIterable<string>): AsyncGenerator<ServerMessage> {
  let line = "";
  for await (const chunk of chunks) {
    const [first = "", ...others] = chunk.split("\n");
    line += first;
    for (const next of others) {
      if (line.startsWith(DATA)) yield decode(serverCodec, line.slice(DATA.length));
      line = next;
    }
    if (line.length > 4 * RESPONSE_BYTES_MAX) throw new Malformed("an endless event");
  }
}

function encode<T>(codec: Codec<T>, value: T): string {
  const writer = new ByteWriter();
  codec.encode(writer, value);
  return toBase64(fromArray(writer.view()));
}

function decode<T>(codec: Codec<T>, base64: string): T {
  const bytes = fromBase64(base64);
  if (bytes === undefined) throw new Malformed("text that is not base64");
  const reader = new ByteReader(toArray(bytes));
  const value = codec.decode(reader);
  if (!reader.done) throw new Malformed("bytes after the message");
  return value;
}
