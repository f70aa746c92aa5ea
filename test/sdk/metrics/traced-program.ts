/** A producer or a worker with the OpenTelemetry SDK. It prints each span as a line of JSON. */
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider, type ReadableSpan } from "@opentelemetry/sdk-trace-node";
import { connect, define, steps } from "../../../src/sdk/index.ts";
import { openTelemetry } from "../../../src/sdk/otel.ts";

export type PrintedSpan = Pick<ReadableSpan, "name" | "kind" | "attributes" | "status"> & {
  readonly pid: number;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentId: string | undefined;
  readonly events: readonly string[];
};

function print(span: ReadableSpan): void {
  const { name, kind, attributes, status } = span;
  const { traceId, spanId } = span.spanContext();
  const ids = { pid: process.pid, traceId, spanId, parentId: span.parentSpanContext?.spanId };
  const events = span.events.map((event) => event.name);
  console.log(JSON.stringify({ name, kind, attributes, status, ...ids, events }));
}

const done = (): Promise<void> => Promise.resolve();
const printer = { onStart: () => {}, onEnd: print, forceFlush: done, shutdown: done };
new NodeTracerProvider({ spanProcessors: [printer] }).register();
const tracer = trace.getTracer("program");

const [url, role] = process.argv.slice(2);
const q = await connect(url, { tracer: openTelemetry() });
const emails = q.queue("emails", { retry: { attempts: 2, minMs: 1, maxMs: 1 } });
const Order = define.saga("order");

if (role === "producer") {
  await tracer.startActiveSpan("checkout", async (span) => {
    await emails.add("welcome", { id: "welcome" });
    await q.outbox("hooks").publish("paid");
    await q.saga(Order).start(1, { id: "order-1" });
    await q.schedule("digest", { at: new Date(Date.now() + 100) }).addTo("digests", 1);
    span.end();
  });
  await q.close();
} else {
  // The workers start inside a span, which must not become the parent of anything.
  tracer.startActiveSpan("start-up", () => {
    const onError = (): void => {};
    emails.work(
      async (job) => {
        if (job.attempt === 1) throw new TypeError("no such address");
        await job.onSuccess.add("follow-ups", 1);
        tracer.startSpan("smtp").end();
      },
      { onError },
    );
    for (const name of ["follow-ups", "digests", "from-http"]) q.queue(name).work(() => {});
    q.outbox("hooks").relay(() => {});
    const order = steps(Order)
      .step("reserve", { run: () => {}, compensate: () => {} })
      .step("charge", { run: () => Promise.reject(new Error("declined")), retry: { attempts: 1 } });
    q.saga(Order).work(order, { onError });
  });
}
