/** Tests the short-lived native client against scripted servers, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import {
  memberUrls,
  receiveSnapshot,
  sendMemberCommand,
} from "../../../src/backends/remote/administration.ts";
import type { ExchangeOptions } from "../../../src/backends/remote/exchange.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import type { ByteStream, Network, StreamHandler } from "../../../src/base/ports/network.ts";
import { FrameWriter } from "../../../src/wire/native/framing.ts";
import { serverCodec, type ServerMessage } from "../../../src/wire/native/messages.ts";
import { SimClock } from "../../support/sim-clock.ts";

type Script = readonly (ServerMessage | "close")[];

const HELLO = { kind: "hello", version: "0", cluster: "7", procedures: [] } as const;
const MEMBERS = { kind: "members", urls: ["http://a"], leaderUrls: [] } as const;
const answer = { members: [], leader: 1, term: 1, added: 0 };
const ORDERED = { kind: "ordered", id: 1, reply: { ok: true, answer } } as const;
const PART = { kind: "snapshotPart", id: 1, bytes: utf8("part") } as const;
const ENDED = { kind: "snapshotEnded", id: 1 } as const;
const REMOVE = { kind: "remove", id: 2 } as const;

const clock = new SimClock();

/** Advances the clock until `work` has ended. */
async function finish<T>(work: Promise<T>): Promise<T> {
  const ended = Promise.allSettled([work]);
  while ((await Promise.race([ended, setImmediate()])) === undefined) assert.ok(clock.step());
  return await work;
}

/** Each server takes 30 ms for each step of its script. The timeout is 100 ms. */
function servers(...scripts: readonly Script[]): ExchangeOptions & { sent(): number } {
  let sent = 0;
  const play = async (
    script: Script,
    handler: StreamHandler,
    isPaused: () => boolean,
  ): Promise<void> => {
    for (const step of script) {
      do await sleep(clock, 30);
      while (isPaused());
      if (step === "close") return handler.closed(undefined);
      const writer = new FrameWriter(serverCodec, 1 << 10);
      writer.add(step);
      sent++;
      handler.received(writer.take());
    }
  };
  const left = [...scripts];
  const dial: Network["dial"] = (_address, attach) => {
    let isPaused = false;
    const stream: ByteStream = {
      peer: "server",
      write: () => true,
      pause: () => void (isPaused = true),
      resume: () => void (isPaused = false),
      keepAlive: () => {},
      destroy: () => {},
      end: () => {},
    };
    void play(left.shift() ?? [], attach(stream), () => isPaused);
    return Promise.resolve(stream);
  };
  return {
    addresses: scripts.map((_, port) => ({ kind: "tcp", host: "server", port })),
    network: { dial },
    clock,
    label: "servers",
    program: "test",
    timeoutMs: 100,
    sent: () => sent,
  };
}

test("[REM-14] a command passes over servers that are silent or close before their hello", async () => {
  const sending = sendMemberCommand(servers([], ["close"], [HELLO, ORDERED]), REMOVE);
  assert.equal((await finish(sending)).cluster, "7");
});

test("[REM-14] a command that may have run is not sent again, and other messages do not extend its timeout", async () => {
  for (const [code, script] of [
    ["UNAVAILABLE", [HELLO, "close"]],
    ["TIMEOUT", [HELLO, MEMBERS, MEMBERS, ORDERED]],
  ] as const) {
    const sending = sendMemberCommand(servers(script, [HELLO, ORDERED]), REMOVE);
    await assert.rejects(finish(sending), { code, outcome: "indefinite" });
  }
});

test("[REM-14] an aborted command is indefinite only if it was sent", async () => {
  for (const [afterMs, outcome] of [
    [10, "definite"],
    [40, "indefinite"],
  ] as const) {
    const stop = new AbortController();
    clock.after(afterMs, () => stop.abort());
    const sending = sendMemberCommand({ ...servers([HELLO]), signal: stop.signal }, REMOVE);
    await assert.rejects(finish(sending), { code: "ABORTED", outcome });
  }
});

test("[REM-14] a request that changes nothing goes to the next server", async () => {
  await finish(sendMemberCommand(servers([HELLO, "close"], [HELLO, ORDERED]), { kind: "list" }));
  const urls = await finish(memberUrls(servers([HELLO], [HELLO, MEMBERS])));
  assert.deepEqual(urls, MEMBERS.urls);
});

test("[CLI-18] a slow disk pauses a download, and does not make it time out", async () => {
  const from = servers([HELLO, ...Array.from({ length: 20 }, () => PART), ENDED, "close"]);
  let written = 0;
  const receiving = receiveSnapshot(from, async () => {
    await sleep(clock, 500);
    assert.ok(from.sent() - ++written <= 3);
  });
  await finish(receiving);
  assert.equal(written, 20);
});

test("[CLI-18] a broken download does not continue at another server", async () => {
  const from = servers([HELLO, PART, "close"], [HELLO, PART, ENDED]);
  const receiving = receiveSnapshot(from, () => Promise.resolve());
  await assert.rejects(finish(receiving), { code: "UNAVAILABLE", outcome: "definite" });
});
