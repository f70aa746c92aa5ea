/**
 * Runs Nextcloud's signaling server, which reads the addresses of its media proxies from etcd.
 * Unlike etcdctl, it is a long-running user of Go's `clientv3`, so it exercises that client's
 * balancer and watcher. The test runs on both `quorate etcd` and a real etcd.
 */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { GrpcClient } from "../etcd/grpc-client.ts";
import {
  ETCD,
  etcdMissing,
  QUORATE_ETCD,
  startEtcd,
  type EtcdCommand,
} from "../../backends/etcd/etcd-process.ts";
import { freePort } from "../../support/free-ports.ts";
import { openFixture } from "./fixture.ts";
import { pollUntil } from "./until.ts";

const PROGRAM = "nextcloud-spreed-signaling-server";
const missing =
  spawnSync(PROGRAM, ["-version"]).error !== undefined && `${PROGRAM} is not installed`;
const PREFIX = "/signaling/proxy/server";

interface Signaling {
  log(): string;
  signal(name: NodeJS.Signals): void;
}

/** Starts the signaling server in `directory`. */
async function startSignaling(directory: string, store: string): Promise<Signaling> {
  mkdirSync(directory);
  const key = join(directory, "key.pem");
  const { privateKey } = generateKeyPairSync("rsa", {
    modulusLength: 2048,
    privateKeyEncoding: { type: "pkcs1", format: "pem" },
    publicKeyEncoding: { type: "pkcs1", format: "pem" },
  });
  writeFileSync(key, privateKey);
  const settings = join(directory, "server.conf");
  writeFileSync(
    settings,
    `[http]
listen = 127.0.0.1:${await freePort()}
[sessions]
hashkey = 0123456789abcdef0123456789abcdef
[backend]
allowed = example.invalid
secret = secret
[nats]
url = :loopback:
[mcu]
type = proxy
urltype = etcd
token_id = server
token_key = ${key}
endpoints = ${store}
keyprefix = ${PREFIX}
`,
  );
  const path = join(directory, "log");
  const log = openSync(path, "a");
  const child = spawn(PROGRAM, ["-config", settings], {
    cwd: directory,
    stdio: ["ignore", log, log],
  });
  closeSync(log);
  return {
    log: () => readFileSync(path, "utf8"),
    signal: (name) => void child.kill(name),
  };
}

function defineTests(name: string, command: EtcdCommand, skip: string | false): void {
  test(
    `[PRG-6] a prefix watch in Go's clientv3 misses no change when the store is killed (${name})`,
    { skip },
    async (t) => {
      const fixture = openFixture();
      const store = await startEtcd(command, fixture.directory);
      const client = new GrpcClient(store.endpoint);
      const url = (proxy: string): string => `http://127.0.0.1:9/${proxy}/`;
      const put = async (proxy: string): Promise<void> => {
        const value = utf8(JSON.stringify({ address: url(proxy) }));
        await client.call(METHODS.put, { key: utf8(`${PREFIX}/${proxy}`), value });
      };
      const del = async (proxy: string): Promise<void> => {
        await client.call(METHODS.deleteRange, { key: utf8(`${PREFIX}/${proxy}`) });
      };
      let signaling: Signaling | undefined;
      const log = (): string => signaling?.log() ?? "";
      try {
        await put("before");
        signaling = await startSignaling(join(fixture.directory, "signaling"), store.endpoint);
        const countInLog = (what: string, proxy: string): number =>
          log().split(`${what} connection to ${url(proxy)} (from ${PREFIX}/${proxy})`).length - 1;
        const waitForLog = (what: string, proxy: string): Promise<boolean> =>
          pollUntil(`${what} ${proxy}`, () => countInLog(what, proxy) > 0);
        await waitForLog("Adding new", "before");
        await put("watched");
        await waitForLog("Adding new", "watched");

        // Pause the program, so that the next changes happen while it is disconnected.
        signaling.signal("SIGSTOP");
        await store.kill();
        await store.restart();
        await pollUntil("the store serves again", () => put("after").then(() => true));
        await del("watched");
        signaling.signal("SIGCONT");
        await waitForLog("Adding new", "after");
        await waitForLog("Removing", "watched");
        assert.deepEqual(
          ["before", "watched", "after"].map((each) => [
            countInLog("Adding new", each),
            countInLog("Removing", each),
          ]),
          [
            [1, 0],
            [1, 1],
            [1, 0],
          ],
          "each change must be received once",
        );
      } catch (error) {
        t.diagnostic(log());
        throw error;
      } finally {
        client.close();
        await fixture.close();
        await store.stop();
      }
    },
  );
}

describe("Nextcloud's signaling server", { skip: missing, timeout: 480_000 }, () => {
  defineTests("quorate etcd", QUORATE_ETCD, false);
  defineTests("etcd", ETCD, etcdMissing);
});
