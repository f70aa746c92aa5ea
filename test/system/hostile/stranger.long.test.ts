/** Hostile clients beside a bystander. `QUORATE_EFFORT=600` makes the first test last ten minutes. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { type Bytes, utf8 } from "../../../src/base/bytes.ts";
import { prng } from "../../../src/base/prng.ts";
import { hostPasswords } from "../../../src/host/passwords.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import type { ClientMessage } from "../../../src/wire/native/messages.ts";
import { nativeStart, oneAddress, RawConnection } from "../../server/raw-connection.ts";
import { EFFORT_FACTOR, rounds, SEED } from "../../support/effort.ts";
import { until } from "../../support/until.ts";
import type { ProcessCluster } from "../cluster/processes.ts";
import { startBystander } from "./bystander.ts";
import { startSmallCluster } from "./small-cluster.ts";
import { attacksOn } from "./stranger-attack.ts";

/** The attacker keeps this many connections, and closes the oldest. */
const OPEN_MAX = 3_000;
const PAUSE_MS = 100;
/** The short form must pass on a busy machine, so it has fewer connections and a longer session. */
const isFull = EFFORT_FACTOR >= 10;
/** The heap, the young generation, the buffers and Node itself. */
const RESIDENT_MIB_MAX = 600;

describe("three small servers with users", { skip: oneAddress }, () => {
  let cluster: ProcessCluster;
  let leader: string;
  let root: Quorate;
  const open: RawConnection[] = [];
  const asRoot = (): Promise<Quorate> =>
    connect(cluster.url, {
      credentials: { user: "root", password: "p" },
      sessionTtlMs: isFull ? undefined : 60_000,
    });
  const closeAllBut = (count: number): void => {
    for (const { socket } of open.splice(0, open.length - count)) socket.destroy();
  };
  /** Asserts that no server has ended. Returns the most memory that any has had. */
  const peakMiB = (): number => {
    for (const { hasEnded, output } of cluster.members) assert.ok(!hasEnded, output);
    const peaks = cluster.members.map(
      ({ pid }) => /VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1],
    );
    return Math.max(...peaks.map(Number)) >> 10;
  };

  before(async () => {
    cluster = await startSmallCluster();
    ({ client: leader } = await cluster.leader());
    await using anybody = await connect(cluster.url);
    const password = await hostPasswords.hash("p");
    const permission = { access: "readwrite", key: utf8("a"), end: utf8("b") } as const;
    for (const order of [
      { kind: "addUser", name: "root", password },
      { kind: "grantRole", name: "root", role: "root" },
      { kind: "addUser", name: "ann", password },
      { kind: "addRole", name: "a" },
      { kind: "grantPermission", name: "a", permission },
      { kind: "grantRole", name: "ann", role: "a" },
      { kind: "enable" },
    ] as const)
      await anybody.commitment.keyspace.call({ kind: "auth", order });
    root = await asRoot();
  });
  after(async () => {
    closeAllBut(0);
    await root.close().finally(() => cluster.close());
  });

  test(`[PRE-9] a caller without credentials ends no process, and a user keeps working (seed ${SEED})`, async (t) => {
    const page = await (await fetch(`http://${leader}/`)).text();
    const asset = `/${/\?asset=[^"]+\.js/.exec(page)?.[0] ?? assert.fail(page)}`;
    const attacks = Object.values(attacksOn(asset));
    const random = prng(SEED);
    const bystander = await startBystander(root);
    let [connections, slowestLoginMs] = [0, 0];
    try {
      for (const round of rounds({ count: Infinity, ms: 1_000 })) {
        for (const { connections: count, stalls, bytes } of attacks) {
          const target = random.chance(1, 2) ? leader : random.pick(cluster.members).client;
          for (let at = 0; at < (isFull ? count : count / 5); at++, connections++) {
            const from = `127.0.${round % 200}.${2 + random.below(8)}`;
            const sent = typeof bytes === "function" ? bytes(random) : bytes;
            const connection = new RawConnection(target, sent, from);
            if (stalls !== true) connection.socket.resume();
            open.push(connection);
          }
          await setTimeout(isFull ? PAUSE_MS : PAUSE_MS / 2);
          closeAllBut(OPEN_MAX);
        }
        const beganMs = performance.now();
        await using q = await asRoot();
        await q.kv.put("login", "works", { timeoutMs: 60_000 });
        slowestLoginMs = Math.max(slowestLoginMs, Math.round(performance.now() - beganMs));
      }
    } finally {
      t.diagnostic(
        `attack: ${JSON.stringify({ connections, slowestLoginMs, peakMiB: peakMiB() })}`,
      );
      t.diagnostic(`late: ${JSON.stringify(await bystander.stop().finally(() => closeAllBut(0)))}`);
    }
    assert.ok(peakMiB() < RESIDENT_MIB_MAX, `a server took ${peakMiB()} MiB`);
  });

  test("[BUF-1] [BUF-2] [BUF-3] a user's watches, unfinished frames and unread replies end no process", async (t) => {
    const large = "a".repeat(900_000) as Bytes;
    await root.kv.put("a", large);
    const bystander = await startBystander(root);
    const start = (count: number, each: (id: number) => ClientMessage): Buffer =>
      nativeStart(
        { kind: "authenticate", user: "ann", password: "p" },
        ...Array.from({ length: count }, (_, id) => each(id)),
      );
    const watches = new RawConnection(
      leader,
      start(170, (id) => ({ kind: "watchOpen", id, request: { key: `${large}${id}` as Bytes } })),
    ).read();
    const key = utf8("a");
    const reads = start(2_000, (id) => ({
      kind: "request",
      id,
      request: { kind: "range", key },
      forward: true,
    }));
    const value = "v".repeat(4_000_000) as Bytes;
    const unfinished = start(1, (id) => ({
      kind: "request",
      id,
      request: { kind: "put", key, value },
    })).subarray(0, -1);
    const stalled = Array.from({ length: 25 }, () => new RawConnection(leader, unfinished).read());
    open.push(
      watches,
      ...stalled,
      ...cluster.members.map(({ client }) => new RawConnection(client, reads)),
    );
    try {
      await until(
        () =>
          peakMiB() > 0 &&
          stalled.filter(({ socket }) => socket.destroyed).length >= 5 &&
          watches.messages("watchEnded").length > 100,
        () => `${watches.messages("watchEnded").length} watches were refused`,
      );
      assert.equal(watches.messages("watchEnded")[0]?.failure.code, "OVERLOADED");
    } finally {
      t.diagnostic(`late: ${JSON.stringify({ peakMiB: peakMiB(), ...(await bystander.stop()) })}`);
    }
    assert.ok(peakMiB() < RESIDENT_MIB_MAX, `a server took ${peakMiB()} MiB`);
  });
});
