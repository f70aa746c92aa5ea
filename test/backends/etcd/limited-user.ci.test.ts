/** Tests an etcd user who may use only the keys of one namespace. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { etcd } from "../../../src/sdk/etcd.ts";
import { connect } from "../../../src/sdk/index.ts";
import { Authority, noOpenssl } from "../../server/authority.ts";
import { take } from "../../support/shorthands.ts";
import { ETCD, etcdctlMissing, startEtcd } from "./etcd-process.ts";

const skip = etcdctlMissing || noOpenssl();

test("an etcd user who may not read all keys can inspect its own objects", { skip }, async (t) => {
  using directory = mkdtempDisposableSync(join(tmpdir(), "quorate-etcd-user-"));
  const authority = new Authority(join(directory.path, "authority"));
  const [server, root, app] = [
    authority.issue("server"),
    authority.issue("root"),
    authority.issue("app"),
  ];
  const flags = [`--cert-file=${server.cert}`, `--key-file=${server.key}`];
  const clients = [`--trusted-ca-file=${authority.cert}`, "--client-cert-auth"];
  const member = await startEtcd([...ETCD, ...flags, ...clients], tmpdir(), "https");
  const { endpoint } = member;
  t.after(() => member.stop());
  const asRoot = [`--cacert=${authority.cert}`, `--cert=${root.cert}`, `--key=${root.key}`];
  for (const command of [
    ...["user add root --no-password", "user grant-role root root"],
    ...["user add app --no-password", "role add app", "user grant-role app app"],
    ...["quorate/", "due/", "ns/app/"].map(
      (keys) => `role grant-permission app readwrite ${keys} --prefix`,
    ),
    "auth enable",
  ])
    execFileSync(
      "etcdctl",
      [
        `--endpoints=https://${endpoint}`,
        "--command-timeout=30s",
        ...asRoot,
        ...command.split(" "),
      ],
      { stdio: "pipe" },
    );

  const [ca, cert, key] = [authority.cert, app.cert, app.key].map((path) => readFileSync(path));
  await using store = await connect(etcd({ endpoints: [endpoint], tls: { ca, cert, key } }));
  await assert.rejects(store.kv.get("other"), /permission denied/);
  const q = store.namespace("app");
  await q.queue("jobs").add(1);
  assert.match((await q.queue("jobs").explain()).trouble ?? "", /no worker/);
  const events = q.once("events", { keepMs: 60_000, onUnknown: "hold" });
  await events.run("a", () => 1);
  assert.equal((await events.get("a"))?.state, "done");
  assert.equal((await take(q.list())).length, 2);
});
