/**
 * Tests that permissions are checked against the state in which an operation runs, and checked
 * again when that state changes.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import type { Failure } from "../../../src/base/errors.ts";
import { NOBODY, SYSTEM, type Identity, type Permission } from "../../../src/contract/auth.ts";
import { DEADLINE_END, DEADLINE_PREFIX } from "../../../src/contract/deadline.ts";
import { encodeArgs } from "../../../src/contract/json-data.ts";
import { procedure, type Procedure } from "../../../src/contract/procedure.ts";
import type { CallerStamp, Reply, Request, RunRequest } from "../../../src/contract/requests.ts";
import { SOME_HASH } from "../keyspace/auth-generators.ts";
import { HeadFixture, proc, put, run } from "../keyspace/head-fixture.ts";
import { Replica } from "./replica.ts";

const b = (text: string): Bytes => text as Bytes;
const own: Permission = { access: "readwrite", key: b("a/"), end: b("a0") };
const read: Permission = { access: "read", key: b("a/"), end: b("a0") };

function code(reply: Reply): string {
  return reply.ok ? "ok" : reply.failure.code;
}

/** Records the notifications of a watch in order. */
class WatchLog {
  readonly all: string[] = [];
  #notify: () => void = () => {};
  add(what: string): void {
    this.all.push(what);
    this.#notify();
  }
  async next(count: number): Promise<readonly string[]> {
    while (this.all.length < count) await new Promise<void>((resolve) => (this.#notify = resolve));
    return this.all;
  }
}

function startWatch(replica: Replica, identity: Identity): WatchLog {
  const seen = new WatchLog();
  replica.driver.watch(
    { key: b("a/"), end: b("a0") },
    {
      started: () => seen.add("started"),
      batch: ({ events }) => {
        for (const { kv } of events) seen.add(kv.value);
        return true;
      },
      ended: (failure: Failure) => seen.add(failure.code),
    },
    identity,
  );
  return seen;
}

test("[AUTH-5] uncommitted changes to users and roles apply to the next command", () => {
  const fixture = new HeadFixture();
  const runAuthCommand = (kind: object): void =>
    void fixture.head.evaluate({ kind: "auth", order: kind as never }, undefined, 1, SYSTEM);
  runAuthCommand({ kind: "addUser", name: "root", password: SOME_HASH });
  runAuthCommand({ kind: "grantRole", name: "root", role: "root" });
  runAuthCommand({ kind: "addUser", name: "ann" });
  runAuthCommand({ kind: "addRole", name: "r" });
  runAuthCommand({ kind: "grantPermission", name: "r", permission: own });
  runAuthCommand({ kind: "grantRole", name: "ann", role: "r" });
  runAuthCommand({ kind: "enable" });
  fixture.commit();
  const as = (revision: number): Identity => ({ kind: "user", name: "ann", revision });
  const send = (identity: Identity): string =>
    code(fixture.head.evaluate(put("a/1", "v"), undefined, 2, identity).reply);
  const { revision } = fixture.base.users.state;
  assert.equal(send(as(revision)), "ok");
  assert.equal(send(NOBODY), "UNAUTHENTICATED");
  runAuthCommand({ kind: "revokePermission", name: "r", range: { key: own.key, end: own.end } });
  assert.equal(send(as(revision)), "AUTH_STALE");
  assert.equal(send(as(revision + 1)), "PERMISSION_DENIED");
  fixture.head.rollback();
  assert.equal(send(as(revision)), "ok", "a rolled-back revocation must have no effect");
  runAuthCommand({ kind: "deleteUser", name: "ann" });
  runAuthCommand({ kind: "addUser", name: "ann" });
  runAuthCommand({ kind: "grantRole", name: "ann", role: "r" });
  assert.equal(send(as(revision)), "AUTH_STALE", "a new user with the same name");
  fixture.commit();
  assert.equal(send(as(fixture.base.users.state.revision)), "ok");
  runAuthCommand({ kind: "disable" });
  assert.equal(send(NOBODY), "ok");
});

test("[AUTH-6] a user cannot get another user's cached replies by reusing that user's caller id", async () => {
  const replica = await Replica.open();
  const ann = await replica.addUser([[own]]);
  const bob = await replica.addUser([[{ ...own, key: b("b/"), end: b("b0") }]]);
  const send = (identity: Identity, request: Request, stamp?: CallerStamp): Promise<Reply> =>
    new Promise((done) => replica.driver.submit(request, stamp, done, identity));
  const stamp = { id: 7n, sequence: 1, firstUnacked: 1 };
  await send(SYSTEM, { kind: "put", key: b("a/1"), value: b("secret") });
  assert.equal(code(await send(replica.as(ann), { kind: "callerOpen", id: 7n })), "ok");
  const request: Request = { kind: "put", key: b("a/1"), value: b("v"), prevKv: true };
  const firstReply = await send(replica.as(ann), request, stamp);
  assert.ok(firstReply.ok && "prevKv" in firstReply.response);
  assert.deepEqual(await send(replica.as(ann), request, stamp), firstReply);
  const theirs: Request = { kind: "put", key: b("b/1"), value: b("v") };
  for (const identity of [replica.as(bob), replica.as("root"), NOBODY])
    assert.equal(code(await send(identity, theirs, stamp)), "CALLER_UNKNOWN");
  assert.equal(
    code(await send(replica.as(bob), { kind: "callerOpen", id: 7n })),
    "PERMISSION_DENIED",
  );
  assert.equal(
    code(await send(replica.as(bob), { kind: "callerClose", id: 7n })),
    "PERMISSION_DENIED",
  );
  assert.deepEqual(
    await send(replica.as(ann), request, stamp),
    firstReply,
    "the reply must still be cached",
  );
  // A retry gets the cached reply even if the user has since lost the permission.
  await replica.runAuthCommand({ kind: "deleteRole", name: `${ann}, role 0` });
  assert.deepEqual(await send(replica.as(ann), request, stamp), firstReply);
  const next = { ...stamp, sequence: 2 };
  assert.equal(code(await send(replica.as(ann), request, next)), "PERMISSION_DENIED");
  await replica.runAuthCommand({ kind: "disable" });
  await send(NOBODY, { kind: "callerOpen", id: 8n });
  await send(NOBODY, request, { ...stamp, id: 8n });
  await replica.runAuthCommand({ kind: "enable" });
  assert.equal(code(await send(replica.as(ann), theirs, { ...stamp, id: 8n })), "CALLER_UNKNOWN");
  await replica.driver.close();
});

test("[AUTH-7] a watch ends when its user loses read permission, and delivers no later event", async () => {
  const replica = await Replica.open();
  const write = (value: string): Promise<Reply> =>
    replica.send({ kind: "put", key: b("a/1"), value: b(value) });
  const ann = await replica.addUser([[read]], "ann");
  const bob = await replica.addUser([[read], [{ ...read, end: b("b") }]], "bob");
  const [anns, bobs, roots] = [ann, bob, "root"].map((name) =>
    startWatch(replica, replica.as(name)),
  );
  assert.ok(anns !== undefined && bobs !== undefined && roots !== undefined);
  await Promise.all([anns, bobs, roots].map((each) => each.next(1)));
  await write("1");
  await Promise.all([anns, bobs, roots].map((each) => each.next(2)));
  // One log entry both revokes the permission and writes a watched key.
  const range = { key: read.key, end: read.end };
  await Promise.all([
    replica.runAuthCommand({ kind: "revokePermission", name: "ann, role 0", range }),
    replica.runAuthCommand({ kind: "revokePermission", name: "bob, role 0", range }),
    write("2"),
  ]);
  assert.deepEqual(await anns.next(3), ["started", "1", "PERMISSION_DENIED"]);
  assert.deepEqual(await bobs.next(3), ["started", "1", "2"], "bob's other role covers the range");
  assert.deepEqual(await roots.next(3), ["started", "1", "2"]);
  await replica.runAuthCommand({ kind: "changePassword", name: "bob", password: SOME_HASH });
  await write("3");
  assert.equal((await bobs.next(4)).at(-1), "UNAUTHENTICATED");
  await replica.runAuthCommand({ kind: "disable" });
  const anyones = startWatch(replica, NOBODY);
  await anyones.next(1);
  await replica.runAuthCommand({ kind: "enable" });
  await write("4");
  assert.deepEqual(await anyones.next(2), ["started", "UNAUTHENTICATED"]);
  assert.deepEqual(await roots.next(5), ["started", "1", "2", "3", "4"]);
  await replica.driver.close();
});

const later: Procedure<string, unknown> = procedure(
  "test/store/auth/later@1",
  (tx, key) => tx.put(key as Bytes, b("later")),
  () => "",
);
const deadline = proc("test/store/auth/deadline@1", (tx, key: string) => {
  tx.put(key as Bytes, b("now"));
  tx.setDeadline(5, key, later, key);
});
const cancelDeadline = proc("test/store/auth/taken-back@1", (tx, key: string) =>
  tx.cancelDeadline(5, key),
);
const forged = proc("test/store/auth/forged@1", (tx, key: string) => {
  tx.setDeadline(5, key, later, key);
  tx.put(b(`due/0000000000000005/${key}`), b("forged"));
});

test("[AUTH-8] a procedure can set deadlines on its user's writable keys, but cannot edit deadline records directly", async () => {
  const all = [deadline, cancelDeadline, forged, later as Procedure<never, unknown>];
  const replica = await Replica.open(all);
  const ann = await replica.addUser([
    [own, { access: "readwrite", key: DEADLINE_PREFIX, end: DEADLINE_END }],
  ]);
  const send = async (request: Request): Promise<string> =>
    code(await replica.send(request, replica.as(ann)));
  const count = async (): Promise<number> => {
    const reply = await replica.send({ kind: "range", key: DEADLINE_PREFIX, end: DEADLINE_END });
    return reply.ok && "count" in reply.response ? reply.response.count : -1;
  };
  const call = (name: string, key: string): RunRequest => run(`test/store/auth/${name}@1`, key);
  assert.equal(await send(call("deadline", "b/1")), "PERMISSION_DENIED");
  assert.equal(await count(), 0);
  assert.equal(await send(call("deadline", "a/1")), "ok");
  assert.equal(await count(), 1);
  const within = { ...call("deadline", "1"), prefix: b("a/") };
  assert.equal(await send(within), "ok");
  assert.equal(await send(call("taken-back", "a/1")), "ok");
  assert.equal(await count(), 0, "both calls set the same deadline");
  assert.equal(await send(call("forged", "a/1")), "PERMISSION_DENIED");
  const record: Request = { kind: "put", key: b("due/0000000000000005/x"), value: b("{}") };
  assert.equal(await send(record), "PERMISSION_DENIED");
  assert.equal(await send({ kind: "deleteRange", key: DEADLINE_PREFIX, end: DEADLINE_END }), "ok");
  const fire = encodeArgs({ key: "b/1", modRevision: 1 }, "fire");
  const named = { kind: "run", procedure: "ordering/deadline/fire@1", args: fire } as const;
  assert.equal(await send(named), "PERMISSION_DENIED", "only the store fires deadlines");
  await replica.driver.close();
});

test("[AUTH-9] a full store rejects new users and roles, but allows deleting users", () => {
  const fixture = new HeadFixture({ quotaBytes: 100_000 });
  const runAuthCommand = (kind: object): string =>
    code(fixture.send({ kind: "auth", order: kind as never }));
  let added = 0;
  while (runAuthCommand({ kind: "addUser", name: `user ${added}`, password: SOME_HASH }) === "ok")
    added++;
  assert.ok(added > 50 && added < 400, String(added));
  assert.equal(runAuthCommand({ kind: "addRole", name: "r".repeat(200) }), "QUOTA");
  for (let at = 0; at < added; at++)
    assert.equal(runAuthCommand({ kind: "deleteUser", name: `user ${at}` }), "ok");
  fixture.commit();
  assert.equal(fixture.base.users.bytes, 0);
  assert.equal(runAuthCommand({ kind: "addUser", name: "x", password: "clear" }), "INVALID");
});
