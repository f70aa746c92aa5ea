/** Helpers for the ports in `contract/diagnostics.ts`. */
import { type DiagnosticSubject, TRACEPARENT } from "../../../contract/diagnostics.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import * as is from "../records/schema.ts";

interface Named {
  /** The kind and the name, such as `lock report`. */
  readonly object: string;
  readonly layer: CommitmentLayer;
}

export function subjectOf({ object }: Pick<Named, "object">): DiagnosticSubject {
  const space = object.indexOf(" ");
  return { kind: object.slice(0, space), name: object.slice(space + 1) };
}

/** The field that stores a trace context with a job, a run or a dead letter. */
export const traceparentField: is.Schema<string> & { readonly optional: true } = is.optional(
  is.where(is.text, "a W3C traceparent", (text) => TRACEPARENT.test(text)),
);

/** Returns the trace context to store with new work. An invalid one must not fail the call. */
export function currentTraceparent({ tracer }: CommitmentLayer): string | undefined {
  return traceparentField.read(tracer?.traceparent());
}

/** Calls `send` in a producer span, if the connection has a tracer. */
export function traceSend<R extends object>(
  on: Named,
  operation: string,
  send: () => Promise<R>,
): Promise<R> {
  const { tracer } = on.layer;
  return tracer === undefined ? send() : tracer.send({ ...subjectOf(on), operation }, send);
}

/** What a tracer learns about a piece of work. See `TracedAttempt`. */
export interface Traceable {
  readonly id?: string | undefined;
  readonly step?: string | undefined;
  readonly group?: string | undefined;
  readonly attempt?: number | undefined;
  readonly traceparent?: string | undefined;
  /** When `traceparent` was first stored, by the backend's clock. */
  readonly tracedAt?: number | undefined;
  /** The parts of the work. Two or more are a batch. */
  readonly events?: readonly Pick<Traceable, "traceparent">[] | undefined;
}

/** Collectors wait only briefly for the spans of a trace, and a trace of hours is unreadable. */
const SAME_TRACE_MS = 60_000;

/**
 * Calls `handler` in a consumer span, if the connection has a tracer. The span links to each producer.
 * It joins the producer's trace, unless it is a batch or starts more than `SAME_TRACE_MS` later.
 */
export function traceProcess<R>(
  on: Named,
  work: Traceable,
  handler: () => R,
): R | Promise<Awaited<R>> {
  const { tracer, clock } = on.layer;
  if (tracer === undefined) return handler();
  const { step, group, tracedAt = Infinity, events = [work] } = work;
  const links = [...new Set(events.flatMap(({ traceparent }) => traceparent ?? []))];
  const isBatch = events.length > 1;
  const isLate = clock.wallMs() - tracedAt > SAME_TRACE_MS;
  const traced = {
    ...subjectOf(on),
    ...{ step, group, links },
    id: isBatch ? undefined : work.id,
    attempt: isBatch ? undefined : work.attempt,
    batchSize: isBatch ? events.length : undefined,
    traceparent: isBatch || isLate ? undefined : links[0],
  };
  return tracer.process(traced, handler) as R | Promise<Awaited<R>>;
}
