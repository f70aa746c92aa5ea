/** Helpers for the ports in `contract/diagnostics.ts`. */
import { type DiagnosticSubject, TRACEPARENT } from "../../contract/diagnostics.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import * as is from "./schema.ts";

interface Named {
  /** The kind and the name, such as `lock report`. */
  readonly object: string;
  readonly layer: CommitmentLayer;
}

export function subjectOf({ object }: Pick<Named, "object">): DiagnosticSubject {
  const space = object.indexOf(" ");
  return { kind: object.slice(0, space), name: object.slice(space + 1) };
}

/** The field that stores a trace context with a job or a run. */
export const traceparentField: is.Schema<string> & { readonly optional: true } = is.optional(
  is.where(is.text, "a W3C traceparent", (text) => TRACEPARENT.test(text)),
);

/** Returns the trace context to store with new work. An invalid one must not fail the call. */
export function currentTraceparent({ tracer }: CommitmentLayer): string | undefined {
  return traceparentField.read(tracer?.traceparent());
}

/** Calls `send` in a producer span, if the connection has a tracer. */
export function traceSend<R extends { readonly id: string } | readonly unknown[]>(
  on: Named,
  operation: string,
  send: () => Promise<R>,
): Promise<R> {
  const { tracer } = on.layer;
  return tracer === undefined ? send() : tracer.send({ ...subjectOf(on), operation }, send);
}
