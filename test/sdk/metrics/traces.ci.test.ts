/** Tests traces with the real OpenTelemetry SDK, in two processes. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { SpanKind, SpanStatusCode } from "@opentelemetry/api";
import { startServer } from "../../../src/server/index.ts";
import { until } from "../../support/until.ts";
import type { PrintedSpan } from "./traced-program.ts";

const server = await startServer({ listen: "127.0.0.1:0" });
const spans: PrintedSpan[] = [];
const children = ["producer", "worker"].map((role) => {
  const args = [join(import.meta.dirname, "traced-program.js"), server.url, role];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  createInterface(child.stdout).on("line", (line) => spans.push(JSON.parse(line) as PrintedSpan));
  return child;
});
after(async () => {
  for (const child of children) child.kill("SIGKILL");
  await server.close();
});

function spanOf(name: string, at = 0): Promise<PrintedSpan> {
  return until(
    () => spans.filter((span) => span.name === name)[at],
    () => `the span ${name}, among ${spans.map((span) => span.name).join(", ")}`,
    30_000,
  );
}

function treeOf({ name, spanId }: PrintedSpan, indent = ""): readonly string[] {
  const below = spans.filter(({ parentId }) => parentId === spanId);
  const sorted = below.toSorted((a, b) => a.name.localeCompare(b.name));
  return [indent + name, ...sorted.flatMap((span) => treeOf(span, `${indent}  `))];
}

async function post(path: string, body: object, traceparent = ""): Promise<unknown> {
  const headers = { "content-type": "application/json", traceparent };
  const request = { method: "POST", headers, body: JSON.stringify(body) };
  const response = await fetch(`${server.clientUrls[0]}/v1/${path}`, request);
  assert.equal(response.status, 200);
  return await response.json();
}

before(async () => {
  const last = [
    "checkout",
    "process follow-ups",
    "process hooks",
    "process order compensate reserve",
  ];
  for (const name of last) await spanOf(name);
  await spanOf("process emails", 1);
});

test("[MON-9] one trace leads from a request into a queue, an outbox and a saga in another process", async () => {
  const checkout = await spanOf("checkout");
  assert.deepEqual(treeOf(checkout), [
    "checkout",
    "  add emails",
    "    process emails",
    "    process emails",
    "      process follow-ups",
    "      smtp",
    "  publish hooks",
    "    process hooks",
    "  start order",
    "    process order charge",
    "    process order compensate charge",
    "    process order compensate reserve",
    "    process order reserve",
  ]);
  const trace = spans.filter(({ traceId }) => traceId === checkout.traceId);
  assert.equal(trace.length, 13);
  assert.equal(new Set(trace.map(({ pid }) => pid)).size, 2);
});

test("[MON-9] spans follow the messaging conventions, and a failed attempt records its error", async () => {
  const shared = {
    "messaging.system": "quorate",
    "messaging.destination.name": "emails",
    "messaging.message.id": "welcome",
    "messaging.quorate.kind": "queue",
  };
  const [add, failed] = [await spanOf("add emails"), await spanOf("process emails")];
  assert.deepEqual([add.kind, failed.kind], [SpanKind.PRODUCER, SpanKind.CONSUMER]);
  const operation = (type: string, name: string): object => ({
    "messaging.operation.type": type,
    "messaging.operation.name": name,
  });
  assert.deepEqual(add.attributes, { ...shared, ...operation("send", "add") });
  assert.deepEqual(failed.attributes, {
    ...shared,
    ...operation("process", "process"),
    "messaging.quorate.attempt": 1,
    "error.type": "TypeError",
  });
  assert.equal(failed.status.code, SpanStatusCode.ERROR);
  assert.deepEqual(failed.events, ["exception"]);
  assert.equal((await spanOf("process emails", 1)).status.code, SpanStatusCode.UNSET);
  assert.equal(
    (await spanOf("process order charge")).attributes["messaging.message.id"],
    "order-1",
  );
});

test("[MON-10] a job that a schedule adds starts its own trace", async () => {
  assert.equal((await spanOf("process digests")).parentId, undefined);
});

test("[MON-11] the traceparent header of the protocol reaches the handler, unless it is invalid", async () => {
  const [traceId, parentId] = ["4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"];
  await post("queue/add", { name: "from-http" }, `00-${traceId}-${parentId}-01`);
  const traced = await spanOf("process from-http");
  assert.deepEqual([traced.traceId, traced.parentId], [traceId, parentId]);
  await post("queue/add", { name: "from-http" }, `00-${traceId}-${parentId}-01${"x".repeat(999)}`);
  assert.equal((await spanOf("process from-http", 1)).parentId, undefined);
});

test("[MON-11] claim returns the traceparent of the request that added the job", async () => {
  const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
  for (const [kind, add] of [
    ["queue", "add"],
    ["outbox", "publish"],
  ]) {
    await post(`${kind}/${add}`, { name: "claimed" }, traceparent);
    const claimed = await post(`${kind}/claim`, { name: "claimed" });
    assert.ok(JSON.stringify(claimed).includes(`"traceparent":"${traceparent}"`), kind);
  }
});
