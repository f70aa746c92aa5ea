import assert from "node:assert/strict";
import { test } from "node:test";
import { createSecureContext } from "node:tls";
import { RedisError, type RedisEvents, type RedisReply } from "../base/ports/redis.ts";
import { shareSockets, type RedisSocket } from "./redis-sharing.ts";

const DEAF: RedisEvents = { message: () => {}, broken: () => {} };

class FakeSocket implements RedisSocket {
  readonly ready: Promise<void>;
  readonly events: RedisEvents;
  readonly sent: string[] = [];
  readonly answers: ((reply: RedisReply) => void)[] = [];
  runId = "a";
  isSilent = false;
  isClosed = false;
  keepsAlive = false;

  constructor(events: RedisEvents, ready: Promise<void>) {
    this.events = events;
    this.ready = ready;
  }

  send(command: string, args: readonly unknown[]): Promise<RedisReply> {
    if (command === "INFO") return Promise.resolve(Buffer.from(`run_id:${this.runId}`));
    if (command === "PING" && !this.isSilent) return Promise.resolve(null);
    this.sent.push([command, ...args].join(" "));
    return new Promise((resolve) => this.answers.push(resolve));
  }

  keepProcessAlive(isOn: boolean): void {
    this.keepsAlive = isOn;
  }

  close(): void {
    this.isClosed = true;
  }
}

function setUp(logIn = () => Promise.resolve()) {
  const sockets: FakeSocket[] = [];
  const open = shareSockets((_, events) => {
    sockets.push(new FakeSocket(events, logIn()));
    return sockets.at(-1) as FakeSocket;
  });
  const kept = () => sockets.filter(({ isClosed }) => !isClosed);
  return { sockets, kept, open, first: () => sockets[0] as FakeSocket };
}

test("[RDG-15] only equal options share a socket", async () => {
  const { kept, open } = setUp();
  const variants = [1, 2].flatMap((n) => {
    const [secureContext, checkServerIdentity] = [createSecureContext(), () => n];
    return [
      ...["port", "db", "username", "password"].map((name) => () => ({ [name]: n })),
      () => ({ tls: { ca: [Buffer.of(n)] } }),
      () => ({ tls: { rejectUnauthorized: n === 1 } }),
      () => ({ tls: { secureContext } }),
      () => ({ tls: { checkServerIdentity } }),
      () => ({ tls: n === 1 ? {} : undefined }),
    ];
  });
  for (const options of [...variants, ...variants]) await open(options(), DEAF);
  assert.equal(kept().length, variants.length);
});

test("[RDG-16] a connection that closes loses only its own commands", async () => {
  const { open, first } = setUp();
  const [a, b] = [await open({}, DEAF), await open({}, DEAF)];
  const [kept, lost] = [b.send("GET", []), a.send("GET", [])];
  a.close(new Error("no reply"));
  await assert.rejects(lost, { fate: "lost" });
  await assert.rejects(a.send("GET", []), { fate: "unsent" });
  assert.ok(first().keepsAlive);
  first().answers[0]?.(7);
  assert.deepEqual([await kept, first().keepsAlive, first().isClosed], [7, false, false]);
  b.close();
  assert.ok(first().isClosed);
});

test("[RDG-16] an attempt that is aborted leaves the login to the others", async () => {
  let logIn = (): void => {};
  const { sockets, open, first } = setUp(() => new Promise((resolve) => (logIn = resolve)));
  const stop = new AbortController();
  const [aborted, patient] = [open({}, DEAF, undefined, stop.signal), open({}, DEAF)];
  stop.abort();
  await assert.rejects(aborted, { fate: "unsent" });
  logIn();
  void open({}, DEAF);
  await patient;
  assert.equal(sockets.length, 1);
  assert.equal(first().isClosed, false);
});

test("[RDG-16] a channel reaches only its subscribers, until the last one leaves", async () => {
  const { open, first } = setUp();
  const heard: string[] = [];
  const subscribe = async (name: string, channel: string) => {
    const events = { message: () => heard.push(name), broken: () => heard.push(`${name} broke`) };
    const connection = await open({}, events);
    connection.send("SSUBSCRIBE", [channel]).catch(() => {});
    return connection;
  };
  const [a, b] = [await subscribe("a", "é"), await subscribe("b", "é"), await subscribe("c", "y")];
  await a.send("SUNSUBSCRIBE", ["é"]);
  first().events.message(Buffer.from("é"), Buffer.of());
  b.close();
  first().events.broken();
  assert.deepEqual(heard, ["b", "a broke", "c broke"]);
  assert.deepEqual(first().sent.slice(3), ["SUNSUBSCRIBE é"]);
});

test("[RDG-14] a recent reply serves all that accept one", async () => {
  const { open, first } = setUp();
  for (const reuseMs of [1e9, 1e9, 1e9, 1e-9])
    void (await open({}, DEAF)).send("TIME", [], reuseMs);
  assert.deepEqual(first().sent, ["TIME", "TIME"]);
});

for (const [cause, expected] of [
  [new RedisError("refused", "MOVED"), 2],
  [new RedisError("refused", "READONLY"), 4],
  [new Error("a timeout"), 4],
] as const)
  test(`[RDG-17] after ${cause.message}, two clients have ${expected} sockets`, async () => {
    const { kept, open } = setUp();
    await (await open({}, DEAF)).openBeside({}, DEAF);
    (await open({}, DEAF)).close(cause);
    await (await open({}, DEAF)).openBeside({}, DEAF);
    assert.equal(kept().length, expected);
  });

test("[RDG-17] clients share the attempts to reach a node that is down", async () => {
  const { sockets, open } = setUp(() => Promise.reject(new RedisError("unsent", "down")));
  for (let client = 0; client < 200; client++) await assert.rejects(open({}, DEAF), /down/);
  assert.ok(sockets.length <= 40, `${sockets.length} attempts`);
});

test("[RDG-17] a login that the server accepts again works at the next attempt", async () => {
  let refusals = 0;
  const { open } = setUp(async () => {
    if (refusals++ < 5) throw new RedisError("refused", "WRONGPASS");
  });
  for (let attempt = 0; attempt < 5; attempt++) await assert.rejects(open({}, DEAF), /WRONGPASS/);
  await open({}, DEAF);
});

test("[RDG-20] clients that join at the same time share one dial, and close it", async () => {
  const { sockets, kept, open, first } = setUp();
  await open({}, DEAF);
  await Promise.all(Array.from({ length: 64 }, () => open({}, DEAF)));
  assert.deepEqual([sockets.length, kept()], [2, [first()]]);
});

test("[RDG-20] a dial that fails ends the join, and leaves the open socket to later ones", async () => {
  let dials = 0;
  const { kept, open, first } = setUp(async () => {
    if (++dials === 2) throw new RedisError("unsent", "down");
  });
  await open({}, DEAF);
  await assert.rejects(open({}, DEAF), /down/);
  await open({}, DEAF);
  assert.deepEqual(kept(), [first()]);
});

for (const [what, fault] of [
  ["is silent", { isSilent: true }],
  ["leads to another server", { runId: "b" }],
] as const)
  test(`[RDG-20] no subscriber joins a socket that ${what}`, async () => {
    const { sockets, kept, open } = setUp();
    const { openBeside } = await open({}, DEAF);
    const opening = openBeside({}, DEAF);
    Object.assign(sockets[1] as FakeSocket, fault);
    await opening;
    for (const channel of "xy") void (await openBeside({}, DEAF)).send("SSUBSCRIBE", [channel]);
    assert.deepEqual(
      kept()
        .slice(2)
        .map(({ sent }) => sent),
      [["SSUBSCRIBE x", "SSUBSCRIBE y"]],
    );
  });
