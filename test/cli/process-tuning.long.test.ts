/** Tests the tuning of the garbage collector and descriptor table in a server process. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect, type TLSSocket } from "node:tls";
import { getHeapSpaceStatistics } from "node:v8";
import { openFilesMax, prepareProcess } from "../../src/cli/process-tuning.ts";
import { freePorts } from "../support/free-ports.ts";
import { Authority, noOpenssl } from "../server/authority.ts";
import { Process, ProcessCluster } from "../system/cluster/processes.ts";
import { until } from "../support/until.ts";

/** With a lower open file limit, the server does not grow its descriptor table. */
const OPEN_FILES_MIN = 4_100;
const isLimitTooLow = ((await openFilesMax()) ?? 0) < OPEN_FILES_MIN;
const skip = isLimitTooLow ? "the open file limit is too low" : false;

async function descriptorSlots(pid: number): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, "utf8");
  return Number(/^FDSize:\s+(\d+)/m.exec(status)?.[1]);
}

for (const command of ["serve", "etcd"] as const)
  test(
    `[CLI-27] the descriptor table grows to 2,048 slots at startup (quorate ${command})`,
    { skip },
    async () => {
      const cluster = await ProcessCluster.start(1, { command });
      try {
        const pid = cluster.members[0]?.pid ?? assert.fail("the member has no pid");
        await until(
          async () => (await descriptorSlots(pid)) >= 2_048,
          () => "the descriptor table did not grow",
        );
        await until(
          async () => (await readdir(`/proc/${pid}/fd`)).length < 100,
          () => "the temporary descriptors are still open",
        );
      } finally {
        await cluster.close();
      }
    },
  );

test("[CLI-27] the young generation stays small while 3,000,000 live objects are allocated", () => {
  const young = (): number =>
    getHeapSpaceStatistics().find((space) => space.space_name === "new_space")?.space_size ??
    assert.fail("new_space was not found");
  prepareProcess();
  const kept: object[] = [];
  const sizes = Array.from({ length: 10 }, () => {
    for (let at = 0; at < 300_000; at++) kept.push({ at });
    return young();
  });
  assert.equal(kept.length, 3_000_000);
  // Check the smallest sample, because the young generation grows briefly while objects are
  // promoted. With V8's defaults, it stays at 32 MiB or more.
  assert.ok(Math.min(...sizes.slice(5)) < 20 << 20, `${sizes.join(" ")} bytes`);
});

/** Opens `count` TLS connections to a server, and closes them once all are established. */
async function connectMany(port: number, count: number): Promise<void> {
  const sockets: TLSSocket[] = [];
  while (sockets.length < count) {
    // On a busy machine, the server drops silent connections and handshakes that wait too long.
    const length = Math.min(125, count - sockets.length);
    const attempts = Array.from({ length }, async () => {
      const socket = connect({ port, rejectUnauthorized: false }).on("error", () => {});
      await once(socket, "secureConnect");
      sockets.push(socket);
    });
    await Promise.any(attempts);
    await Promise.allSettled(attempts);
  }
  for (const socket of sockets) socket.destroy();
}

test(
  "[CLI-27] four floods of 500 TLS connections cause at most four full GCs",
  { skip: noOpenssl() },
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-process-"));
    const [port = 0, peer = 0] = await freePorts(2);
    const { cert, key } = new Authority(join(directory, "authority")).issue("server");
    const member = new Process({
      name: "one",
      client: `127.0.0.1:${port}`,
      peer: `127.0.0.1:${peer}`,
      directory: join(directory, "data"),
      command: "serve",
      flags: () => ["--cert-file", cert, "--key-file", key],
    });
    const fullGcs = (): number => member.output.split("Mark-Compact").length - 1;
    try {
      await member.start(["sh", "-c", 'node=$1; shift; exec "$node" --trace-gc "$@"', "sh"]);
      const floods: number[] = [];
      for (let flood = 0; flood < 4; flood++) {
        const before = fullGcs();
        await connectMany(port, 500);
        floods.push(fullGcs() - before);
      }
      // With the defaults of Node 20, there are five to eight full GCs.
      const sum = floods.reduce((all, each) => all + each, 0);
      assert.ok(sum <= floods.length, `${floods.join(" ")} collections`);
    } finally {
      await member.kill();
      rmSync(directory, { recursive: true, force: true });
    }
  },
);
