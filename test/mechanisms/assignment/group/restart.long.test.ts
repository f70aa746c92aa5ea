/** Restarts the six member processes of a group one after another, while they work. */
import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connect } from "../../../../src/sdk/index.ts";
import { startServer } from "../../../../src/server/index.ts";
import { postgresMissing, startPostgres } from "../../../backends/postgres/postgres-process.ts";
import { until } from "../../../support/until.ts";
import type { Message } from "./member-process.ts";
import { Receiver } from "./receiver.ts";

const MEMBERS = 6;

async function restartAll(t: TestContext, url: string, partitions: number): Promise<void> {
  await using q = await connect(url);
  const receiver = new Receiver(() => performance.now());
  const members: ChildProcess[] = [];
  t.after(() => members.forEach((each) => each.kill("SIGKILL")));
  const start = (): void => {
    const program = join(import.meta.dirname, "member-process.js");
    const member = fork(program, [url, String(partitions)], { execArgv: [] });
    members.push(member);
    member.on("message", ({ partition, token, item }: Message) => {
      if (item !== undefined) receiver.apply(partition, token, item);
      member.send({ partition, item: item ?? receiver.open(partition, token) }, () => {});
    });
  };
  /** Waits until `count` members share all partitions, and each partition has applied an item. */
  const untilSettled = async (count: number): Promise<void> => {
    const isSettled = async (): Promise<boolean> => {
      const { members, assignment } = await q.group("restarts").explain();
      const isServed = assignment.every(
        ({ partition, state, token }) =>
          state === "owned" && receiver.partitions.get(partition)?.token === token,
      );
      return members.length === count && isServed;
    };
    await until(isSettled, () => `${count} members share the partitions`);
    const goals = [...receiver.partitions.values()].map((each) => [each, each.next] as const);
    await until(
      () => goals.every(([{ next }, before]) => next > before),
      () => "each partition applies an item",
    );
  };
  for (let count = 0; count < MEMBERS; count++) start();
  await untilSettled(MEMBERS);
  receiver.startMeasuring();
  let needed = 0;
  for (const member of members.slice()) {
    const { members: listed } = await q.group("restarts").explain();
    const { owns = 0 } = listed.find(({ who }) => who.endsWith(`(pid ${member.pid})`)) ?? {};
    needed += owns + Math.floor(partitions / MEMBERS);
    member.kill("SIGTERM");
    await once(member, "exit");
    await untilSettled(MEMBERS - 1);
    start();
    await untilSettled(MEMBERS);
  }
  const { moves, refused, repeated, applied, idleMsMax } = receiver.result();
  t.diagnostic(`${applied} items, ${moves} moves, longest idle time ${Math.round(idleMsMax)} ms`);
  assert.deepEqual({ moves, refused, repeated }, { moves: needed, refused: 0, repeated: 0 });
}

for (const partitions of [60, 1_000])
  test(`[GRP-6] [GRP-16] a rolling restart of 6 processes with ${partitions} partitions moves no more than needed, and applies nothing twice`, async (t) => {
    const dataDir = mkdtempSync(join(tmpdir(), "quorate-group-"));
    const server = await startServer({ listen: "127.0.0.1:0", dataDir });
    try {
      await restartAll(t, server.url, partitions);
    } finally {
      await server.close();
      rmSync(dataDir, { recursive: true });
    }
  });

test(
  "[GRP-6] a rolling restart of 6 processes on PostgreSQL moves no more than needed, and applies nothing twice",
  { skip: postgresMissing },
  async (t) => {
    const server = await startPostgres({ durable: true });
    try {
      await restartAll(t, server.url, 60);
    } finally {
      await server.stop();
    }
  },
);
