/** Tests `quorate etcd` as a child process, the way that programs start their own etcd. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { etcdctlMissing } from "../backends/etcd/etcd-process.ts";
import { Authority, noOpenssl } from "../server/authority.ts";
import { Shell } from "./shell.ts";

interface Line {
  readonly level: string;
  readonly msg: string;
}

function lines(text: string): readonly Line[] {
  return text
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as Line);
}

/** Extracts the listen address, `HOST:PORT`, from the server's log. */
function addressIn(text: string): string {
  const logged = /"serving client traffic (?:in)?securely[^\n]*"address":"([^"]+)"/.exec(text);
  return logged?.[1] ?? assert.fail(`no address in ${text}`);
}

describe("quorate etcd", () => {
  test("[ETCD-F6] the server logs etcd's startup messages, drains on SIGTERM and keeps its data", async (t) => {
    if (etcdctlMissing !== false) return t.skip(etcdctlMissing);
    await using shell = new Shell();
    let endpoint = "";
    const ctl = (...args: string[]): string => {
      const done = spawnSync("etcdctl", [`--endpoints=${endpoint}`, ...args], { encoding: "utf8" });
      assert.equal(done.status, 0, done.stderr);
      return done.stdout;
    };
    const first = shell.start("quorate etcd --name m1 --election-timeout=5000 -log-level info");
    endpoint = `http://${addressIn(await first.until(/"serving client traffic/))}`;
    assert.doesNotMatch(endpoint, /:0$/, "the log must show the bound port, not port 0");
    ctl("put", "kept", "1");
    assert.match(ctl("member", "list"), new RegExp(`, m1, .*${endpoint}`));
    assert.match(ctl("lease", "grant", "1"), /granted with TTL\(8s\)/);
    first.signal("SIGTERM");
    const { code, stderr } = await first.ended;
    assert.equal(code, 0);
    const logged = lines(stderr).map(({ msg }) => msg);
    for (const awaited of [
      "enabled capabilities for version",
      "ready to serve client requests",
      "received signal; shutting down",
    ])
      assert.ok(logged.includes(awaited), `${awaited} in ${logged.join(", ")}`);
    assert.ok(existsSync(join(shell.directory, "m1.etcd")));
    const second = shell.start("quorate etcd --data-dir m1.etcd --log-outputs=out.log,stderr");
    endpoint = `http://${addressIn(await second.until(/"serving client traffic/))}`;
    assert.equal(ctl("get", "kept", "--print-value-only"), "1\n");
    second.signal("SIGINT");
    await second.ended;
    assert.ok(lines(readFileSync(join(shell.directory, "out.log"), "utf8")).length > 3);
  });

  test("[ETCD-F7] etcd's TLS flags enable https and require client certificates", async (t) => {
    if (etcdctlMissing !== false) return t.skip(etcdctlMissing);
    const missing = noOpenssl();
    if (missing !== false) return t.skip(missing);
    await using shell = new Shell();
    const authority = new Authority(join(shell.directory, "authority"));
    const [server, client] = [authority.issue("server"), authority.issue("client")];
    const started = shell.start(
      `quorate etcd --listen-client-urls https://127.0.0.1:0 --cert-file ${server.cert} --key-file ${server.key} --trusted-ca-file ${authority.cert} --client-cert-auth`,
    );
    const endpoint = `https://${addressIn(await started.until(/"serving client traffic/))}`;
    const ctl = (...args: string[]): ReturnType<typeof spawnSync> =>
      spawnSync("etcdctl", [`--endpoints=${endpoint}`, `--cacert=${authority.cert}`, ...args]);
    const clientFlags = [`--cert=${client.cert}`, `--key=${client.key}`];
    assert.equal(ctl(...clientFlags, "put", "a", "1").status, 0);
    assert.equal(String(ctl(...clientFlags, "get", "a", "--print-value-only").stdout), "1\n");
    assert.notEqual(ctl("--command-timeout=2s", "get", "a").status, 0, "without a certificate");
    const from = `--from ${endpoint.replace("https", "etcds")} --cacert ${authority.cert}`;
    const move = await shell.run(
      `quorate migrate ${from} ${clientFlags.join(" ")} --to file:new --dry-run`,
    );
    assert.match(move.stderr, /is a Quorate server/, "a move must not take it for etcd");
    started.signal("SIGTERM");
    const { stderr } = await started.ended;
    assert.match(stderr, /"serving client traffic securely"/);
    const bare = await shell.run(`quorate etcd --listen-client-urls ${endpoint}`);
    assert.equal(bare.code, 2);
    assert.match(bare.stderr, /no certificate is configured/);
  });

  test("[ETCD-F7] [SRV-1] listening on all interfaces requires TLS or --insecure-bind", async (t) => {
    const missing = noOpenssl();
    if (missing !== false) return t.skip(missing);
    await using shell = new Shell();
    const { cert, key } = new Authority(join(shell.directory, "authority")).issue("server");
    const bare = await shell.run("quorate etcd --listen-client-urls http://0.0.0.0:0");
    assert.equal(bare.code, 2);
    assert.match(bare.stderr, /--insecure-bind/);
    const openPeers = await shell.run(
      `quorate etcd --listen-client-urls https://127.0.0.1:0 --cert-file ${cert} --key-file ${key} --listen-peer-urls http://0.0.0.0:0 --initial-cluster default=http://localhost:2380`,
    );
    assert.match(openPeers.stderr, /^CONFIG .*--peer-cert-file/s);
    const started = shell.start(
      `quorate etcd --listen-client-urls https://0.0.0.0:0 --cert-file ${cert} --key-file ${key}`,
    );
    const text = await started.until(/"serving client traffic/);
    assert.match(addressIn(text), /^0\.0\.0\.0:\d+$/);
    started.signal("SIGTERM");
    assert.equal((await started.ended).code, 0);
  });

  test("[ETCD-F4] [CLI-9] an unsupported flag exits with 2, and a misspelt flag gets a suggestion", async () => {
    await using shell = new Shell();
    const refused = await shell.run("quorate etcd --discovery http://example.com");
    assert.equal(refused.code, 2);
    assert.match(refused.stderr, /^CONFIG \(definite\) flag --discovery/);
    const unknown = await shell.run("quorate etcd --data-di x");
    assert.equal(unknown.code, 2);
    assert.match(unknown.stderr, /Did you mean --data-dir\?/);
    assert.equal(existsSync(join(shell.directory, "default.etcd")), false);
  });

  test("[ETCD-F6] --version prints the version in etcd's format", async () => {
    await using shell = new Shell();
    const { code, stdout } = await shell.run("quorate etcd --version");
    assert.equal(code, 0);
    assert.match(stdout, /^etcd Version: 3\.5\.\d+\n/);
  });
});
