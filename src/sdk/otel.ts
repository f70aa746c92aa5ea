/**
 * `quorate/otel` connects the traces of producers and handlers through OpenTelemetry. It needs the
 * package `@opentelemetry/api`, and an SDK that the program has registered.
 *
 * Source: OpenTelemetry's semantic conventions for messaging spans; W3C Trace Context.
 */
import {
  type Attributes,
  context,
  type Exception,
  isSpanContextValid,
  ROOT_CONTEXT,
  type Span,
  type SpanContext,
  SpanKind,
  SpanStatusCode,
  trace,
} from "@opentelemetry/api";
import { QuorateError } from "../base/errors.ts";
import { type DiagnosticSubject, TRACEPARENT, type Tracer } from "../contract/diagnostics.ts";
import { errorText } from "../mechanisms/kit/values/error-text.ts";
import { snoozeOf } from "../mechanisms/kit/worker/snooze.ts";

export type { Tracer } from "../contract/diagnostics.ts";

/**
 * Returns a tracer for `connect(url, { tracer: openTelemetry() })`.
 *
 * `add`, `publish` and `start` each record a producer span, and store its `traceparent` with the
 * work. Each attempt of a handler runs in a consumer span, which links to that span. It is also its
 * child, unless it handles a batch or starts over a minute later. Baggage and `tracestate` are not carried.
 *
 * Cost: under 100 bytes per job, run or event, and no round trip.
 */
export function openTelemetry(): Tracer {
  const tracer = trace.getTracer("quorate");
  return {
    traceparent: () => formatTraceparent(trace.getSpanContext(context.active())),
    send: ({ operation, ...to }, send) => {
      const options = { kind: SpanKind.PRODUCER, attributes: attributesOf(to, "send", operation) };
      return tracer.startActiveSpan(`${operation} ${to.name}`, options, (span) =>
        endAfter(span, async () => {
          const sent = await send();
          span.setAttributes(attributesOfSent(sent));
          return sent;
        }),
      );
    },
    process: ({ id, step, group, attempt, batchSize, traceparent, links, ...from }, handler) => {
      const producer = parseTraceparent(traceparent);
      const options = {
        kind: SpanKind.CONSUMER,
        links: links.flatMap((link) => parseTraceparent(link) ?? []).map((to) => ({ context: to })),
        attributes: {
          ...attributesOf(from, "process", "process"),
          "messaging.message.id": id,
          "messaging.batch.message_count": batchSize,
          "messaging.consumer.group.name": group,
          "messaging.quorate.attempt": attempt,
          "messaging.quorate.step": step,
        },
      };
      // The active context is that of the code that started the worker, so it is never the parent.
      const parent = producer ? trace.setSpanContext(ROOT_CONTEXT, producer) : ROOT_CONTEXT;
      const name = `process ${from.name}${step === undefined ? "" : ` ${step}`}`;
      return tracer.startActiveSpan(name, options, parent, (span) => endAfter(span, handler));
    },
  };
}

function attributesOf(
  { kind, name }: DiagnosticSubject,
  type: "send" | "process",
  operation: string,
): Record<string, string> {
  return {
    "messaging.system": "quorate",
    "messaging.operation.type": type,
    "messaging.operation.name": operation,
    "messaging.destination.name": name,
    "messaging.quorate.kind": kind,
  };
}

/** An event in an SQL transaction has no position yet. */
function attributesOfSent(sent: {
  id?: string;
  partition?: number;
  position?: number;
}): Attributes {
  if (Array.isArray(sent)) return { "messaging.batch.message_count": sent.length };
  const { id, partition, position } = sent;
  return { "messaging.message.id": position === undefined ? id : `${partition}/${position}` };
}

/** Calls `work`, records what it throws, and ends the span. */
async function endAfter<R>(span: Span, work: () => R): Promise<Awaited<R>> {
  try {
    return await work();
  } catch (error) {
    if (snoozeOf(error) !== undefined) {
      span.addEvent("snoozed");
      throw error;
    }
    const message = errorText(error);
    const exception: Exception = error instanceof Error ? error : message;
    const name = error instanceof Error ? error.name : "_OTHER";
    span.recordException(exception);
    span.setAttribute("error.type", QuorateError.is(error) ? error.code : name);
    span.setStatus({ code: SpanStatusCode.ERROR, message });
    throw error;
  } finally {
    span.end();
  }
}

// The stored form is always W3C's, whichever propagator the program uses for its own requests.
function formatTraceparent(span: SpanContext | undefined): string | undefined {
  if (span === undefined || !isSpanContextValid(span)) return undefined;
  return `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, "0")}`;
}

function parseTraceparent(text: string | undefined): SpanContext | undefined {
  if (text === undefined || !TRACEPARENT.test(text)) return undefined;
  const [, traceId = "", spanId = "", flags = ""] = text.split("-");
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
}
