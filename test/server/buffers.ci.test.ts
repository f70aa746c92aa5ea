/** Tests the budgets that all connections, all watches and all forwarded requests share. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Socket } from "node:net";
import { test } from "node:test";
import { type Bytes, utf8 } from "../../src/base/bytes.ts";
import { failure } from "../../src/base/errors.ts";
import { hostClock } from "../../src/host/clock.ts";
import { hostEntropy } from "../../src/host/entropy.ts";
import { peerDialler } from "../../src/server/cluster/peer-sockets.ts";
import { coalesce } from "../../src/server/coalesce.ts";
import { type ClientConnection, Clients } from "../../src/server/net/clients.ts";
import { FairScheduler } from "../../src/store/service/fair-scheduler.ts";
import { ServedRequests } from "../../src/store/service/peers/forwarded-requests.ts";
import { Forwarder } from "../../src/store/service/peers/forwarder.ts";
import { withKeepalive } from "../../src/store/service/peers/peer-handshake.ts";
import { peerRequestCodec } from "../../src/store/service/peers/peer-requests.ts";
import { limitWatches } from "../../src/store/service/watch-limit.ts";
import { FrameWriter } from "../../src/wire/native/framing.ts";
import { until } from "../support/until.ts";
import { memoryDriver } from "./cut-network.ts";

const MIB = 1 << 20;
const user = (name: string) => ({ kind: "user", name, revision: 1 }) as const;
const isOpen = ({ socket }: ClientConnection): boolean => !socket.destroyed;

test("[BUF-1] over the budget, the user who holds the most loses connections", () => {
  const warnings: string[] = [];
  const clients = new Clients(
    20 * MIB,
    () => true,
    (message) => warnings.push(message),
  );
  const open = (name: string, mib: number): ClientConnection => {
    const client = clients.admit(new Socket());
    client.logIn(name);
    client.heldBytes = () => mib * MIB;
    clients.addTraffic(2 * MIB);
    return client;
  };
  const lone = open("ann", 100);
  assert.ok(isOpen(lone), "one reply may exceed the budget");
  lone.socket.destroy();
  const anns = open("ann", 5);
  const bobs = Array.from({ length: 30 }, () => open("bob", 2));
  assert.deepEqual([isOpen(anns), bobs.filter(isOpen).length], [true, 9]);
  assert.match(warnings.join("\n"), /^closed connections of user "bob".*20 MiB.*$/);
  for (const { socket } of clients.all) socket.destroy();
});

test("[PRE-3] a connection is closed after 20 s, unless it has logged in", async () => {
  const clients = new Clients(MIB, () => true, assert.fail);
  const [stranger, known] = [clients.admit(new Socket()), clients.admit(new Socket())];
  known.logIn("ann");
  for (const client of clients.all) client.sinceMs -= 20_001;
  await Promise.all([
    once(stranger.socket, "close"),
    until(
      () => !isOpen(stranger),
      () => "it stays open",
    ),
  ]);
  assert.ok(isOpen(known));
  known.socket.destroy();
});

test("[BUF-2] a user's watches get half of the budget, and give it back when they end", async (t) => {
  const driver = limitWatches(await memoryDriver(), 8 * MIB);
  t.after(() => driver.close());
  const watch = (name: string, end?: Bytes) =>
    new Promise<{ readonly code: string; cancel(): void }>((resolve) => {
      const settle = (code: string): void => resolve({ code, cancel: () => handle.cancel() });
      const sink = { started: () => settle("ok"), batch: () => true };
      const request = { key: "k".repeat(900_000) as Bytes, end };
      const handle = driver.watch(
        request,
        { ...sink, ended: ({ code }) => settle(code) },
        user(name),
      );
    });
  for (let at = 0; at < 5; at++) assert.equal((await watch("ann", utf8("a"))).code, "INVALID");
  const anns = [await watch("ann"), await watch("ann"), await watch("ann")];
  assert.deepEqual(
    anns.map(({ code }) => code),
    ["ok", "ok", "OVERLOADED"],
  );
  const bobs = await watch("bob");
  assert.equal(bobs.code, "ok");
  for (const each of [anns[0], bobs]) each?.cancel();
  assert.equal((await watch("ann")).code, "ok");
});

test("[FWD-7] a user's requests that wait for a leader leave room for those of others", () => {
  const forwarder = new Forwarder({
    ...{ dial: peerDialler({}), clock: hostClock, entropy: hostEntropy, bytesMax: 16 * MIB },
    self: {
      cluster: "1",
      id: 1,
      identity: "1",
      name: "",
      peerUrls: [],
      clientUrls: [],
    },
    leader: () => undefined,
    runLocally: () => {},
  });
  const request = { kind: "run", procedure: "p", args: "a".repeat(MIB - 1) as Bytes } as const;
  const accepted = (name: string): number => {
    let count = 100;
    for (let at = 0; at < 100; at++)
      forwarder.submit({ request, identity: user(name) }, () => count--);
    return count;
  };
  assert.deepEqual([accepted("ann"), accepted("bob")], [8, 4]);
  forwarder.close();
});

test("[FWD-7] on the leader, a forwarded request overtakes the burst of another user", async () => {
  let nowMs = 0;
  const clock = { ...hostClock, monotonicMs: () => nowMs };
  const order: string[] = [];
  const stream = {
    peer: "",
    write: () => true,
    pause() {},
    resume() {},
    keepAlive() {},
    destroy() {},
    end() {},
  };
  const served = new ServedRequests(stream, clock, new FairScheduler(clock), {
    submit: (_request, _caller, _done, identity) => {
      nowMs += 0.5;
      order.push("name" in identity ? identity.name : "");
    },
    submitCommand: () => {},
  });
  const writer = new FrameWriter(withKeepalive(peerRequestCodec), MIB);
  for (const [id, name] of [...Array<string>(1_000).fill("ann"), "bob"].entries())
    writer.add({ kind: "request", id, request: { kind: "status" }, identity: user(name) });
  served.received(writer.take());
  await until(
    () => order.length === 1_001,
    () => `${order.length} requests ran`,
  );
  assert.ok(order.indexOf("bob") < 10, `${order.indexOf("bob")} requests went first`);
});

test("[TRN-6] a user goes before strangers, and the addresses of strangers take turns", async () => {
  let nowMs = 0;
  const scheduler = new FairScheduler({ ...hostClock, monotonicMs: () => nowMs });
  const order: string[] = [];
  for (const owner of [...Array<string>(200).fill("flood"), "other", "user"]) {
    const run = (): void => {
      if (!task.begin()) return;
      nowMs += 1;
      order.push(owner);
      task.end();
    };
    const task = scheduler.task(run, { owner, isStranger: owner !== "user" });
    run();
  }
  await until(
    () => order.length === 202,
    () => `${order.length} tasks ran`,
  );
  assert.deepEqual(order.slice(0, 5), ["flood", "user", "flood", "other", "flood"]);
});

test("[PRE-8] concurrent requests for a page share a rendering that began after they arrived", async () => {
  let renderings = 0;
  const page = coalesce(async () => ++renderings);
  const burst = () => Promise.all(Array.from({ length: 100 }, page));
  const keptAlive = setInterval(() => {}, 1_000);
  assert.deepEqual(new Set([...(await burst()), ...(await burst())]), new Set([1, 2]));
  clearInterval(keptAlive);
});

test("[FWD-7] the leader encodes replies as fast as the follower reads them, and users take turns", async () => {
  const clock = { ...hostClock, monotonicMs: () => 0 };
  const writes: Buffer[] = [];
  const write = (bytes: Uint8Array): boolean => (writes.push(Buffer.from(bytes)), false);
  const stream = {
    peer: "",
    write,
    pause() {},
    resume() {},
    keepAlive() {},
    destroy() {},
    end() {},
  };
  const served = new ServedRequests(stream, clock, new FairScheduler(clock), {
    submit: (_request, _caller, done, identity) => {
      const object = JSON.stringify(identity);
      done({
        ok: false,
        failure: failure("INVALID", { object, what: "w".repeat(MIB), remedy: "" }),
      });
    },
    submitCommand: () => {},
  });
  const send = (...names: readonly string[]): Promise<void> => {
    const writer = new FrameWriter(withKeepalive(peerRequestCodec), MIB);
    for (const name of names)
      writer.add({ kind: "request", id: 1, request: { kind: "status" }, identity: user(name) });
    served.received(writer.take());
    return new Promise((resolve) => setImmediate(resolve));
  };
  await send(...Array<string>(10).fill("ann"));
  await send("ann", "bob");
  assert.equal(Math.round(Buffer.concat(writes).length / MIB), 1);
  await until(
    () => (served.drained(), writes.length === 12),
    () => `${writes.length} replies were sent`,
  );
  assert.equal(
    writes.findIndex((each) => each.includes("bob")),
    2,
  );
});
