/**
 * `GET /v1/events`: the explanation of one object, and then each change, as server-sent events.
 *
 * Invariants:
 * - I1 Each event has the whole state, so a reader that missed events has lost nothing.
 * - I2 The permission is checked after a state is read and before it is sent.
 * - I3 A state is read only when the reader has taken the previous event.
 * - I4 A stream that nobody reads ends.
 *
 * Cost: one watch. While the object changes, one `explain` every `PAUSE_MS`.
 */
import type * as z from "zod";
import { fail } from "../base/errors.ts";
import { sleep } from "../base/ports/clock.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { must } from "../base/assert.ts";
import { EXPLAINABLE, explainOne } from "../mechanisms/explain.ts";
import { stateOf } from "../mechanisms/kit/methods/explanation.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import { prefixEnd } from "../mechanisms/kit/values/name.ts";
import { objectOf } from "../mechanisms/kit/object/object.ts";
import { fingerprint } from "../mechanisms/kit/values/fingerprint.ts";
import { type Exchange, UNREAD_MS } from "./exchange.ts";
import { parametersOf, validate } from "./input.ts";
import { failureFor, HEADERS, problemOf } from "./problem.ts";
import { anyExplanation, kindSchema } from "./queries.ts";

const PAUSE_MS = 300;
/**
 * The state is read again after this long without a write. Some states change without a write, and
 * proxies close a silent stream.
 */
const IDLE_MS = 5_000;

export const eventsInput: z.ZodObject<{ kind: typeof kindSchema; name: z.ZodString }> = is.object({
  kind: kindSchema,
  name: is.objectName,
});

type Subject = z.output<typeof eventsInput>;

/** Throws any error that precedes the first event, so that the HTTP status can report it. */
export async function streamEvents(exchange: Exchange): Promise<Response> {
  const subject = validate("events", eventsInput, parametersOf(exchange.query));
  const { commitment } = exchange.grant;
  const cancelled = new AbortController();
  const gone = exchange.untilGone({ waits: true });
  const { signal } = commitment.anySignal([gone.signal, cancelled.signal]);
  let cancelTimer = (): void => {};
  const stop = (): void => (cancelled.abort(), gone.stop(), cancelTimer());
  const events = follow(exchange, subject, signal);
  const first = await events.next().catch((error: unknown) => (stop(), Promise.reject(error)));
  const encoder = new TextEncoder();
  const send = (out: ReadableStreamDefaultController<Uint8Array>, event: string): void => {
    out.enqueue(encoder.encode(event));
    cancelTimer = commitment.clock.after(UNREAD_MS, () => (stop(), out.close()), { idle: true });
  };
  const body = new ReadableStream<Uint8Array>(
    {
      start: (out) => send(out, first.value),
      async pull(out) {
        cancelTimer();
        try {
          send(out, (await events.next()).value);
        } catch (error) {
          if (cancelled.signal.aborted) return;
          stop();
          const problem = problemOf(
            failureFor(exchange.grant, error, commitment.logger ?? commitment.standardError),
          );
          out.enqueue(encoder.encode(`event: end\ndata: ${JSON.stringify(problem)}\n\n`));
          out.close();
        }
      },
      cancel: stop,
    },
    { highWaterMark: 0 },
  );
  const headers = {
    ...HEADERS,
    "content-type": "text/event-stream",
    // These keep nginx and compression middleware from holding events back.
    "x-accel-buffering": "no",
    "cache-control": "no-store, no-transform",
  };
  // The router answers HEAD through this function, and drops the body without cancelling it.
  if (exchange.request.method === "HEAD") stop();
  return new Response(body, { headers });
}

/** Yields events and comments. Ends only by throwing. */
async function* follow(
  { grant, request, serialize, countWatch, load }: Exchange,
  subject: Subject,
  signal: AbortSignal,
): AsyncGenerator<string, never> {
  const { clock, sha256 } = grant.commitment;
  let lastId = request.headers.get("last-event-id");
  const nextEvent = async (): Promise<string> => {
    await load.turn();
    const state = await explainOne(load.reading(grant), subject.kind, subject.name, {});
    await grant.check();
    const json = serialize(state ?? null, anyExplanation);
    // Hash the redacted state. A hash of the full state would let a caller guess hidden values.
    const id = fingerprint(state ? stateOf(JSON.parse(json) as typeof state) : null, sha256);
    const data = id === lastId ? "" : json;
    lastId = id;
    load.holdOnly(data.length);
    return data === "" ? ":\n\n" : `id: ${id}\nevent: state\ndata: ${data}\n\n`;
  };
  for (countWatch(signal); ;) {
    const change = await nextChange(grant, subject, signal);
    yield await nextEvent();
    load.holdOnly(0);
    await sleep(clock, PAUSE_MS, signal);
    await change.happened;
    if (signal.aborted)
      throw fail("SHUTDOWN", {
        object: "events",
        what: "the server stops",
        remedy: "Connect again.",
      });
  }
}

/** Starts to watch. `happened` resolves at the object's next change, or after `IDLE_MS`. */
async function nextChange(
  on: OnCommitment,
  { kind, name }: Subject,
  outer: AbortSignal,
): Promise<{ readonly happened: Promise<void> }> {
  const { keyspace, clock } = on.commitment;
  const descriptor = must(
    EXPLAINABLE.find((each) => each.name === kind),
    "a known kind",
  );
  const object = objectOf(on, descriptor, name);
  const key = object.withNamespace(object.prefix);
  const idle = new AbortController();
  const { signal, stop } = on.commitment.anySignal([outer, idle.signal]);
  const cancel = clock.after(IDLE_MS, () => idle.abort());
  const watch = keyspace.watch({ key, end: prefixEnd(key), keysOnly: true }, { signal });
  const firstEvent = async (): Promise<void> => {
    for await (const { events } of watch) if (events.length > 0) return;
  };
  // If the watch fails, the next read reports the cause. Redis refuses the watch of a limit, whose
  // state is therefore read after each pause.
  const happened = firstEvent()
    .catch(() => {})
    .finally(() => (cancel(), stop()));
  await Promise.race([watch.ready.catch(() => {}), happened]);
  return { happened };
}
