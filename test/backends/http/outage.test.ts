/** Tests the timers of the HTTP backend in simulated time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { openHttp, type HttpOptions } from "../../../src/backends/http/http.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { HttpFault, type HttpPost, type HttpResponse } from "../../../src/base/ports/http.ts";
import { FILE_GUARANTEE } from "../../../src/backends/embedded/embedded.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import * as wire from "../../../src/wire/http/messages.ts";
import { failsWith } from "../../../src/conformance/keyspace/fixture.ts";
import { SimClock } from "../../support/sim-clock.ts";

const key = utf8("a");
const HELLO = { kind: "hello", guarantee: FILE_GUARANTEE, hasSql: false } as const;

const hang = (signal: AbortSignal): Promise<never> =>
  new Promise((_, reject) =>
    signal.addEventListener("abort", () => reject(new HttpFault("aborted", false))),
  );

/** Returns a response with one message. With `signal`, it then stays open and silent. */
function reply(message: wire.ServerMessage, signal?: AbortSignal): Promise<HttpResponse> {
  async function* body(): AsyncGenerator<string> {
    yield wire.encodeEvent(message);
    if (signal !== undefined) await hang(signal);
  }
  return Promise.resolve({ status: 200, type: wire.EVENT_STREAM, body: body() });
}

/** Connects, and then gives every request to `post`. */
async function connected(post: HttpPost) {
  const clock = new SimClock();
  const sent: wire.ClientMessage[] = [];
  let isOpen = false;
  const options: HttpOptions = {
    ...{ clock, entropy: hostEntropy, label: "http://test", callsMax: 64 },
    post: (json, signal) => {
      if (!isOpen) return reply(HELLO);
      sent.push(wire.decodeBody(JSON.parse(json)));
      return post(json, signal);
    },
  };
  const keyspace = await openHttp(options);
  isOpen = true;
  const runUntil = async (untilMs: number): Promise<void> => {
    clock.after(untilMs - clock.monotonicMs(), () => {});
    do await setImmediate();
    while (clock.step(untilMs));
  };
  return { keyspace, sent, clock, runUntil };
}

const OUTAGES: Readonly<Record<string, HttpPost>> = {
  "refuses connections": () => Promise.reject(new HttpFault("refused", true)),
  hangs: (_, signal) => hang(signal),
};

for (const [name, post] of Object.entries(OUTAGES))
  test(`[HTB-3] a handler that ${name} gets at most 40 requests in 20 s, and no write`, async () => {
    const { keyspace, sent, runUntil } = await connected(post);
    const first = failsWith(keyspace.call({ kind: "range", key }, { timeoutMs: 2_000 }), "TIMEOUT");
    await runUntil(2_000);
    await first;
    keyspace.watch({ key });
    const writes = Array.from({ length: 10 }, () =>
      failsWith(keyspace.call({ kind: "put", key, value: key }, { timeoutMs: 18_000 }), "TIMEOUT"),
    );
    await runUntil(20_000);
    await Promise.all(writes);
    assert.ok(sent.length > 5 && sent.length <= 40, `${sent.length} requests`);
    assert.deepEqual(new Set(sent.slice(1).map(({ kind }) => kind)), new Set(["hello"]));
  });

test("[HTB-4] a silent watch is opened again at its next revision", async () => {
  const { keyspace, sent, runUntil } = await connected((_, signal) =>
    sent.at(-1)?.kind === "hello" ? reply(HELLO) : reply({ kind: "started", revision: 7 }, signal),
  );
  keyspace.watch({ key });
  await runUntil(16_000);
  const starts = sent.flatMap((each) => (each.kind === "watch" ? each.request.startRevision : []));
  assert.deepEqual(starts, [0, 8]);
});

test("[HTB-2] a write without a time limit fails as indefinite if its reply never arrives", async () => {
  const { keyspace, sent, runUntil } = await connected((_, signal) => hang(signal));
  const errors: string[] = [];
  keyspace
    .call({ kind: "put", key, value: key }, { timeoutMs: Infinity })
    .catch((error: unknown) => errors.push(String(error)));
  await runUntil(wire.CALL_MS_MAX);
  assert.equal(errors.join(), "");
  await runUntil(66_000);
  assert.match(errors.join(), /UNAVAILABLE \(indefinite\)/);
  assert.equal(sent.length, 1);
});

/** Starts an outage in which the first probe hangs. With `recovers`, later probes get a reply. */
async function withHangingProbe(recovers: boolean) {
  const probes: AbortSignal[] = [];
  const link = await connected((_, signal) => {
    if (link.sent.at(-1)?.kind !== "hello")
      return link.sent.length === 1
        ? Promise.reject(new HttpFault("refused", true))
        : reply({ kind: "started", revision: 7 }, signal);
    return probes.push(signal) > 1 && recovers ? reply(HELLO) : hang(signal);
  });
  const read = link.keyspace.call({ kind: "range", key }, { timeoutMs: 200 });
  await Promise.all([failsWith(read, "TIMEOUT"), link.runUntil(200)]);
  return { ...link, probes };
}

test("[HTB-3] a probe that hangs does not suspend a connection that has recovered", async () => {
  const { keyspace, probes, runUntil } = await withHangingProbe(true);
  const states: string[] = [];
  keyspace.observe((state) => states.push(state));
  keyspace.watch({ key });
  await runUntil(10_000);
  assert.deepEqual(states, ["suspended", "connected"]);
  assert.equal(probes[0]?.aborted, true);
});

test("[HTB-3] a probe that hangs is aborted soon after the last caller has given up", async () => {
  const { probes, runUntil } = await withHangingProbe(false);
  await runUntil(600);
  assert.deepEqual(
    probes.map(({ aborted }) => aborted),
    [true],
  );
});

test("[HTB-3] a slow probe ends an outage, although the calls are sparse and impatient", async () => {
  let answer = (): void => {};
  const link = await connected((_, signal) => {
    if (link.sent.at(-1)?.kind === "hello")
      return Promise.race([
        hang(signal),
        new Promise<void>((go) => (answer = go)).then(() => reply(HELLO)),
      ]);
    return Promise.reject(new HttpFault("refused", true));
  });
  const states: string[] = [];
  link.keyspace.observe((state) => states.push(state));
  for (let at = 0; at < 20_000 && !states.slice(1).includes("connected"); at += 4_000) {
    const read = link.keyspace.call({ kind: "range", key }, { timeoutMs: 200 });
    await Promise.all([failsWith(read, "TIMEOUT"), link.runUntil(at + 1_000)]);
    answer();
    await link.runUntil(at + 4_000);
  }
  assert.equal(states.slice(states.indexOf("suspended")).includes("connected"), true);
});

/** Makes a call every 400 ms for 8 s, which gives up after 300 ms. Returns the states of the connection. */
async function callImpatiently(link: Awaited<ReturnType<typeof connected>>): Promise<string[]> {
  const states: string[] = [];
  link.keyspace.observe((state) => states.push(state));
  for (let at = 400; at <= 8_000; at += 400) {
    const read = link.keyspace.call({ kind: "range", key }, { timeoutMs: 300 });
    await Promise.all([failsWith(read, "TIMEOUT"), link.runUntil(at)]);
  }
  return states;
}

test("[HTB-3] a probe opens the connection that short calls cannot wait for, without an outage", async () => {
  let opened = 0;
  const link = await connected(async (_, signal) => {
    if (link.sent.at(-1)?.kind !== "hello") return await hang(signal);
    await Promise.race([hang(signal), new Promise<void>((go) => link.clock.after(600, go))]);
    opened++;
    return await reply(HELLO);
  });
  assert.deepEqual(await callImpatiently(link), ["connected"]);
  assert.notEqual(opened, 0);
  await link.runUntil(10_000);
  const { length } = link.sent;
  await link.runUntil(60_000);
  assert.equal(link.sent.length, length, "an idle client is silent");
});

test("[HTB-3] short calls notice a handler that hangs", async () => {
  const link = await connected((_, signal) => hang(signal));
  assert.deepEqual(await callImpatiently(link), ["connected", "suspended"]);
});

test("[HTB-3] one probe at a time opens a connection, although a watch keeps resetting the pauses", async () => {
  let [open, openMax] = [0, 0];
  const link = await connected(async (_, signal) => {
    const { kind } = link.sent.at(-1) ?? {};
    async function* body(): AsyncGenerator<string> {
      for (;;) {
        yield wire.encodeEvent({ kind: "started", revision: 1 });
        await new Promise<void>((go) => link.clock.after(100, go));
      }
    }
    if (kind === "watch") return { status: 200, type: wire.EVENT_STREAM, body: body() };
    if (kind === "hello") openMax = Math.max(openMax, ++open);
    return await hang(signal).finally(() => (open -= Number(kind === "hello")));
  });
  link.keyspace.watch({ key });
  await callImpatiently(link);
  assert.equal(openMax, 1);
});

test("[HTB-3] a pause of the process during a probe is no outage", async () => {
  let answer = (): void => {};
  const link = await connected((_, signal) => {
    if (link.sent.at(-1)?.kind !== "hello") return hang(signal);
    const answered = new Promise<void>((go) => (answer = go));
    return Promise.race([hang(signal), answered.then(() => reply(HELLO))]);
  });
  const states: string[] = [];
  link.keyspace.observe((state) => states.push(state));
  const read = link.keyspace.call({ kind: "range", key }, { timeoutMs: 50 });
  await Promise.all([failsWith(read, "TIMEOUT"), link.runUntil(60)]);
  // After a pause, the timers that are due run before the reply is read.
  const { clock } = link;
  const now = clock.monotonicMs.bind(clock);
  clock.monotonicMs = () => now() + 2_500;
  clock.step(160);
  await setImmediate();
  answer();
  await link.runUntil(4_000);
  assert.deepEqual([states, link.sent.at(-1)?.kind], [["connected"], "hello"]);
});
