/**
 * The route behind `connect("https://…")`. It carries the calls of the keyspace contract, so the
 * SDK's handles work through it unchanged. It belongs to the SDK, not to the OpenAPI document.
 */
import { Malformed } from "../base/codec.ts";
import { fail } from "../base/errors.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import {
  CALL_MS_MAX,
  decodeBody,
  encodeEvent,
  EVENT_STREAM,
  type ClientMessage,
  type ServerMessage,
} from "../wire/http/messages.ts";
import type { Exchange } from "./exchange.ts";
import { ConfinedCall } from "./keyspace/call.ts";
import { watchMessages } from "./keyspace/watch.ts";
import { failureOf, HEADERS, withoutAddress } from "./problem.ts";

/** The last header stops nginx from buffering a watch. */
const headers = { ...HEADERS, "content-type": EVENT_STREAM, "x-accel-buffering": "no" };

export async function serveKeyspace(exchange: Exchange): Promise<Response> {
  const { grant, redacts } = exchange;
  if (!grant.hasKeyspace)
    throw fail("PERMISSION_DENIED", {
      object: "request",
      what: "needs the keyspace, but this caller may use only the methods of the protocol",
      remedy:
        "If you trust this caller, add keyspace: true to its entry in the token file, or to the result of authorize.",
    });
  if (redacts && grant.access !== "write")
    throw fail("PERMISSION_DENIED", {
      object: "request",
      what: "would read stored values in full, but this handler hides some of their fields",
      remedy: "Use credentials that may write, or the routes of the protocol.",
    });
  if (grant.access === "write" && exchange.request.headers.get("origin") !== null)
    throw fail("PERMISSION_DENIED", {
      object: "request",
      what: "comes from a browser, which repeats a write when its connection breaks",
      remedy:
        'Call the protocol with an Idempotency-Key. To only read, use a token or a handler that grants access: "read".',
    });
  const respond = (reply: ServerMessage): Response =>
    new Response(eventsOf(reply, grant.commitment), { headers });
  const message = parse(await exchange.json());
  if (message.kind === "hello") {
    const { keyspace } = grant.commitment;
    const hasSql = (await keyspace.sql?.()) !== undefined;
    return respond({ kind: "hello", guarantee: keyspace.guarantee, hasSql });
  }
  if (message.kind === "watch") return stream(exchange, message);
  const { request } = message;
  const { signal, stop } = exchange.untilGone({ waits: false });
  const timeoutMs = Math.max(1, Math.min(message.timeoutMs, CALL_MS_MAX));
  try {
    const response = await new ConfinedCall(grant, { signal, timeoutMs }).perform(request);
    return respond({ kind: "response", of: request.kind, response });
  } catch (error) {
    return respond(failed(error, grant.commitment));
  } finally {
    stop();
  }
}

function parse(body: unknown): ClientMessage {
  try {
    return decodeBody(body);
  } catch (error) {
    if (!(error instanceof Malformed)) throw error;
    const remedy = "Use the same version of Quorate in the client and in the handler.";
    throw fail("INVALID", { object: "request", what: `contains ${error.message}`, remedy });
  }
}

function eventsOf(message: ServerMessage, { keyspace }: CommitmentLayer): string {
  const lineage =
    (message.kind === "response" || message.kind === "started") && keyspace.status().lineage;
  return (lineage ? encodeEvent({ kind: "lineage", ...lineage }) : "") + encodeEvent(message);
}

function stream(exchange: Exchange, { request }: ClientMessage & { kind: "watch" }): Response {
  const { commitment } = exchange.grant;
  const cancelled = new AbortController();
  const gone = exchange.untilGone({ waits: true });
  const { signal } = commitment.anySignal([gone.signal, cancelled.signal]);
  const messages = watchMessages(exchange, request, signal);
  const encoder = new TextEncoder();
  const cancel = (): void => (cancelled.abort(), gone.stop());
  const pull = async (body: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    const next = await messages.next().then(
      ({ value }) => value,
      (error: unknown) => failed(error, commitment),
    );
    if (cancelled.signal.aborted) return;
    if (next !== undefined) return body.enqueue(encoder.encode(eventsOf(next, commitment)));
    cancel();
    body.close();
  };
  return new Response(new ReadableStream({ pull, cancel }, { highWaterMark: 0 }), { headers });
}

/** Reports an error as the caller sees it, and without the address of the handler's backend. */
function failed(error: unknown, layer: CommitmentLayer): ServerMessage {
  const reason = failureOf(error, layer.logger ?? layer.standardError);
  const failure = withoutAddress(reason, layer);
  // Report ABORTED and CLOSED as SHUTDOWN. A caller that aborted would not read the reply, so the
  // cause must be that the handler is stopping.
  if (reason.code !== "ABORTED" && reason.code !== "CLOSED") return { kind: "failed", failure };
  const stopping = { code: "SHUTDOWN", retry: "backoff", what: "is stopping" } as const;
  const remedy = "Read the state before you repeat a write.";
  return { kind: "failed", failure: { ...failure, ...stopping, remedy } };
}
