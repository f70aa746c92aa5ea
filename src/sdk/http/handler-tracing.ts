/**
 * Follows the handlers of a request through the tracing channel of Express or Fastify. Their
 * middleware sees only the response, which an error handler or a timeout may have sent.
 */
import { subscribe } from "node:diagnostics_channel";
import { runOf } from "./idempotency.ts";
import type { NodeResponse } from "./node-response.ts";
import { RunningHandlers } from "./running-handlers.ts";

/** How to read the events of one framework. */
export interface Tracing<Event extends object> {
  readonly channel: string;
  readonly exchangeOf: (event: Event) => { readonly req: object; readonly res: NodeResponse };
  /** Reports, at the event `end`, whether the handler has returned a promise. */
  readonly isAsync: (event: Event) => boolean;
}

const followed = new Set<string>();

/** Subscribes once for the whole process. Requests without an idempotency key are ignored. */
export function followHandlers<Event extends object>(tracing: Tracing<Event>): void {
  const { channel, exchangeOf, isAsync } = tracing;
  if (followed.has(channel)) return;
  followed.add(channel);
  const on = (name: string, listener: (event: Event) => void): void =>
    subscribe(`tracing:${channel}:${name}`, (event) => listener(event as Event));
  const onEnd = (event: Event): void => runOf(exchangeOf(event).req)?.handlers?.end(event);
  on("start", (event) => {
    const run = runOf(exchangeOf(event).req);
    if (run !== undefined) (run.handlers ??= new RunningHandlers()).begin(event);
  });
  on("end", (event) => {
    if (!isAsync(event)) onEnd(event);
  });
  on("asyncEnd", onEnd);
  on("error", (event) => {
    const { req, res } = exchangeOf(event);
    const run = runOf(req);
    if (run !== undefined && !res.writableEnded) run.hasThrown = true;
  });
}
