/** Records and checks the clients' history while real members are killed and paused. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { SEED } from "../../support/effort.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import type { Header } from "../../../src/testing/checker/history/history.ts";
import { formatHistory } from "../../../src/testing/checker/history/lines.ts";
import { ProcessCluster } from "./processes.ts";
import { until } from "../../support/until.ts";
import { assertValid, randomCall, Recording } from "./recording.ts";

const SCOPE = { key: utf8("h/"), end: utf8("h0") };
const KEY_RANGE = { prefix: "h/", scope: SCOPE };
const KEYS = 4;
const CLIENTS = 6;

describe("recorded histories", { timeout: 720_000 }, () => {
  const cluster = ProcessCluster.forSuite();

  test(`[CLS-17] the history is linearizable when leaders are killed and paused (${CLIENTS} clients, seed ${SEED})`, async (t) => {
    const random = prng(SEED);
    const clients: Quorate[] = [];
    for (let at = 0; at < CLIENTS; at++) clients.push(await connect(cluster.url));
    const [first] = clients as [Quorate];
    const { revision } = await first.commitment.keyspace.call({ kind: "range", ...SCOPE });
    const header: Header = { unitMs: 1, marginMs: 100, since: revision, scope: [SCOPE] };
    const recording = new Recording();
    const stopWatch = new AbortController();
    let isOver = false;
    const client = async (name: string, q: Quorate, own: Prng): Promise<void> => {
      for (let count = 0; !isOver; count++) {
        await recording.call(
          name,
          q.commitment.keyspace,
          randomCall(own, KEY_RANGE, KEYS, `${name}-${count}`),
        );
        // Slow down to keep the history short. Operations with an unknown outcome make a long
        // history slow to check.
        await pause(2);
      }
    };
    const work = clients.map((q, at) => client(`c${at}`, q, prng(random.u32())));
    const { keyspace } = first.commitment;
    const name = { process: "w", watch: "w" };
    const watching = recording.watch(name, keyspace, SCOPE, revision + 1, stopWatch.signal);
    const waitForOperations = async (count: number): Promise<void> => {
      const wanted = recording.completed + count;
      await until(
        () => recording.completed >= wanted,
        () => `${wanted - recording.completed} of ${count} operations have not completed`,
      );
    };
    await waitForOperations(200);
    for (let round = 0; round < 4; round++) {
      const leader = await cluster.leader();
      const what = round % 2 === 0 ? "killed" : "stopped";
      recording.record({ type: "fault", fault: leader.name, what, phase: "begin" });
      if (what === "killed") await leader.kill();
      else leader.signal("SIGSTOP");
      await waitForOperations(200);
      if (what === "killed") await leader.start();
      else leader.signal("SIGCONT");
      recording.record({ type: "fault", fault: leader.name, what, phase: "end" });
      await waitForOperations(100);
    }
    isOver = true;
    await Promise.all(work);
    stopWatch.abort();
    await watching;
    for (const q of clients) await q.close();
    const verdicts = assertValid(formatHistory(recording.events, header));
    const unanswered = recording.events.filter(({ type }) => type === "indefinite").length;
    assert.ok(verdicts.some((each) => each.check === "watch"));
    t.diagnostic(`${recording.completed} operations completed, ${unanswered} indefinite`);
  });
});
