/**
 * Tests authentication over the native protocol and the SDK. A client logs in when it connects, and
 * then has the permissions of its user's roles.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { SYSTEM, type AuthCommand } from "../../../src/contract/auth.ts";
import type { Request } from "../../../src/contract/requests.ts";
import type { ClusterCommand } from "../../../src/contract/cluster.ts";
import { sendMemberCommand } from "../../../src/backends/remote/administration.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostNetwork } from "../../../src/host/network.ts";
import { hostPasswords } from "../../../src/host/passwords.ts";
import { connect, type ConnectOptions, type Quorate } from "../../../src/sdk/index.ts";
import { parseServerUrl, redactUrl, type UserCredentials } from "../../../src/sdk/address.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";

const b = (text: string): Bytes => text as Bytes;
const code = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => "ok",
    (error: unknown) => (QuorateError.is(error) ? `${error.code} ${error.outcome}` : String(error)),
  );

describe("authentication over the native protocol", { timeout: 240_000 }, () => {
  let server: RunningServer;
  const open: Quorate[] = [];
  const runAuthCommand = (each: AuthCommand): Promise<void> =>
    new Promise((resolve, reject) => {
      server.driver.submit(
        { kind: "auth", order: each },
        undefined,
        (reply) => (reply.ok ? resolve() : reject(new QuorateError(reply.failure))),
        SYSTEM,
      );
    });
  const connectAs = async (credentials?: ConnectOptions["credentials"]): Promise<Quorate> => {
    const q = await connect(server.url, { service: "test", credentials });
    open.push(q);
    return q;
  };
  const send = (q: Quorate, request: Request): Promise<string> =>
    code(q.commitment.keyspace.call(request));
  const put = (key: string): Request => ({ kind: "put", key: b(key), value: b("v") });

  before(async () => {
    server = await startServer({ listen: "127.0.0.1:0" });
    const [rp, ap] = await Promise.all(["rp", "a:p/@"].map((text) => hostPasswords.hash(text)));
    assert.ok(rp !== undefined && ap !== undefined);
    await runAuthCommand({ kind: "addUser", name: "root", password: rp });
    await runAuthCommand({ kind: "grantRole", name: "root", role: "root" });
    await runAuthCommand({ kind: "addUser", name: "ann", password: ap });
    await runAuthCommand({ kind: "addRole", name: "r" });
    const access = "readwrite";
    for (const [key, end] of [
      ["lock/ann", "lock/anno"],
      ["a/", "a0"],
      ["schedule/", "schedule0"],
      ["q/anns/", "q/anns0"],
    ] as const)
      await runAuthCommand({
        kind: "grantPermission",
        name: "r",
        permission: { access, key: b(key), end: b(end) },
      });
    await runAuthCommand({ kind: "grantRole", name: "ann", role: "r" });
  });
  after(async () => {
    for (const q of open) await q.close();
    await server.close();
  });
  const ann = { user: "ann", password: "a:p/@" };

  test("[AUTH-17] requests need valid credentials only after authentication is enabled", async () => {
    const [early, anns] = [await connectAs(), await connectAs(ann)];
    assert.equal(await send(early, put("b/1")), "ok");
    assert.equal(await send(anns, put("b/2")), "ok");
    await runAuthCommand({ kind: "enable" });
    assert.equal(await send(early, put("a/1")), "UNAUTHENTICATED definite");
    assert.equal(await send(early, { kind: "status" }), "UNAUTHENTICATED definite");
    assert.equal(await send(anns, put("a/1")), "ok");
    assert.equal(await send(anns, put("b/1")), "PERMISSION_DENIED definite");
    assert.equal(
      await send(await connectAs({ ...ann, password: "x" }), put("a/1")),
      "UNAUTHENTICATED definite",
    );
    assert.equal(
      await send(await connectAs({ user: "", password: "" }), put("a/1")),
      "UNAUTHENTICATED definite",
    );
  });

  test("[SCH-23] a schedule adds jobs only if its user has write permission on the queue", async () => {
    const q = await connectAs(ann);
    const at = new Date();
    const mine = q.schedule("mine", { at });
    assert.equal(await code(mine.addTo("bobs", null)), "PERMISSION_DENIED definite");
    await mine.addTo("anns", null);
    while ((await q.queue("anns").explain()).ready === 0);
    const { keyspace } = q.commitment;
    const key = b("schedule/mine/state");
    const [stored] = (await keyspace.call({ kind: "range", key })).kvs;
    await keyspace.call({
      kind: "put",
      key,
      value: b(stored?.value.replaceAll("anns", "bobs") ?? ""),
    });
    assert.equal(await code(mine.backfill(at, at)), "PERMISSION_DENIED definite");
  });

  test("[SCH-23] a paused schedule also needs write permission on its queue", async () => {
    const paused = (await connectAs(ann)).schedule("paused", { everyMs: 3_600_000 });
    await paused.addTo("anns", null);
    await paused.pause();
    const moving = paused.addTo("bobs", null, { replace: true });
    assert.equal(await code(moving), "PERMISSION_DENIED definite");
    assert.equal((await paused.explain()).queue, "anns");
  });

  test("[SCH-23] a user who may not read the queue can neither store nor resume its schedule", async () => {
    const permission = { access: "write", key: b("q/inbox/"), end: b("q/inbox0") } as const;
    await runAuthCommand({ kind: "grantPermission", name: "r", permission });
    const [root, q] = [await connectAs({ user: "root", password: "rp" }), await connectAs(ann)];
    const times = { delayMs: 3_600_000 };
    const blind = q.schedule("blind", times);
    assert.equal(await code(blind.addTo("inbox", null)), "PERMISSION_DENIED definite");
    await root.schedule("blind", times).addTo("inbox", null);
    assert.equal(await code(blind.resume()), "PERMISSION_DENIED definite");
    assert.equal((await blind.explain()).queue, "inbox");
  });

  test("[SCH-20] after a change to addTo, a worker ends its run without permission on the queue", async () => {
    const [root, q] = [await connectAs({ user: "root", password: "rp" }), await connectAs(ann)];
    const [times, stop] = [{ at: new Date() }, new AbortController()];
    const work = async (): Promise<void> => {
      await root.schedule("moved", { everyMs: 3_600_000 }).addTo("moved", null);
      stop.abort();
    };
    await q.schedule("moved", times).work(work, { signal: stop.signal, drainMs: 10_000 }).done;
    const { last, added } = await root.schedule("moved").explain();
    assert.deepEqual([last?.ok, added], [true, undefined], last?.error);
  });

  test("[QUE-43] a worker needs no access to the queue of a job's grandparent", async () => {
    const [root, q] = [await connectAs({ user: "root", password: "rp" }), await connectAs(ann)];
    const below = { queue: "anns", priority: 1, children: [{ payload: "leaf", priority: 1 }] };
    await root.queue("bobs").add(null, { children: [below] });
    assert.equal((await q.queue("anns").claim()).jobs[0]?.payload, "leaf");
  });

  test("[AUTH-17] a URL can carry credentials, but the password never appears in labels or errors", async () => {
    const url = server.url.replace("//", "//ann:a%3Ap%2F%40@");
    const q = await connect(url);
    open.push(q);
    assert.equal(await send(q, put("a/1")), "ok");
    assert.equal(q.commitment.keyspace.label, server.url.replace("//", "//ann@"));
    assert.deepEqual(parseServerUrl(url).credentials, ann);
    assert.equal(redactUrl("quorate://ann:secret@h:1,h:2/x"), "quorate://ann@h:1,h:2/x");
    for (const wrong of ["quorate://ann:secret@h:99999", "quorat://ann:secret@h"])
      await assert.rejects(connect(wrong), (error) => {
        assert.ok(QuorateError.is(error, "CONFIG"));
        assert.doesNotMatch(JSON.stringify((error as QuorateError).failure), /secret/);
        return true;
      });
  });

  test("[AUTH-17] any user may list the members, but only root may change them", async () => {
    const { addresses } = parseServerUrl(server.url);
    const at = (
      credentials: UserCredentials | undefined,
      wanted: ClusterCommand,
    ): Promise<string> =>
      code(
        sendMemberCommand(
          {
            addresses,
            credentials,
            network: hostNetwork,
            clock: hostClock,
            label: "test",
            program: "test",
            timeoutMs: 5_000,
          },
          wanted,
        ),
      );
    const root = { user: "root", password: "rp" };
    const list = { kind: "list" } as const;
    const changes: readonly ClusterCommand[] = [
      { kind: "add", name: "", peerUrls: ["http://a:1"], learner: true },
      { kind: "promote", id: 1 },
      { kind: "remove", id: 1 },
      { kind: "update", id: 1, peerUrls: ["http://a:1"] },
      { kind: "transfer", to: 1 },
    ];
    assert.equal(await at(undefined, list), "UNAUTHENTICATED definite");
    assert.equal(await at({ ...ann, password: "x" }, list), "UNAUTHENTICATED definite");
    assert.equal(await at(ann, list), "ok");
    assert.equal(await at(root, list), "ok");
    for (const change of changes) {
      assert.equal(await at(undefined, change), "UNAUTHENTICATED definite", change.kind);
      assert.equal(await at(ann, change), "PERMISSION_DENIED definite", change.kind);
      assert.match(await at(root, change), /^(CONFIG|INVALID) definite$/, change.kind);
    }
  });

  test("[AUTH-17] a user can lock and watch only the keys that its roles permit", async () => {
    const [anns, roots] = [await connectAs(ann), await connectAs({ user: "root", password: "rp" })];
    const held = await anns.lock("ann").acquire({ timeoutMs: 5_000 });
    assert.equal((await roots.lock("ann").tryAcquire()).ok, false);
    await held.release();
    assert.equal(await code(anns.lock("other").acquire()), "PERMISSION_DENIED definite");
    const watch = anns.commitment.keyspace.watch({ key: b("b/"), end: b("b0") });
    assert.equal(
      await code(
        (async () => {
          for await (const _ of watch);
        })(),
      ),
      "PERMISSION_DENIED definite",
    );
  });

  test("[AUTH-17] a client must log in again after its password is changed", async () => {
    const anns = await connectAs(ann);
    assert.equal(await send(anns, put("a/1")), "ok");
    const password = await hostPasswords.hash("new");
    await runAuthCommand({ kind: "changePassword", name: "ann", password });
    await assert.rejects(anns.kv.put("a/1", "v", { timeoutMs: 500 }), { code: "TIMEOUT" });
    assert.equal(await send(await connectAs({ ...ann, password: "new" }), put("a/1")), "ok");
    await runAuthCommand({ kind: "disable" });
    assert.equal(await send(anns, put("a/1")), "ok");
  });
});
