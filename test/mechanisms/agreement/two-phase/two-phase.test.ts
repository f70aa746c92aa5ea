/** Tests two-phase commit in virtual time, with processes that are paused, killed and cut off. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../../src/base/assert.ts";
import { fail } from "../../../../src/base/errors.ts";
import { idle } from "../../../../src/base/ports/clock.ts";
import {
  twoPhaseSteps,
  type Step,
} from "../../../../src/mechanisms/agreement/two-phase/procedures.ts";
import { unwrapStep } from "../../../../src/mechanisms/kit/records/batch.ts";
import { twoPhase } from "../../../../src/mechanisms/agreement/two-phase/two-phase.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";
import { failing, gate, MemoryParticipant } from "./participant.ts";
import { type Wrap, wrapped } from "../../../support/wrapped.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const WORK = { east: "debit", west: "credit" };
const SECOND = { timeoutMs: 1_000 };
const NOTHING = { committed: 0, aborted: 0 };
const pair = () => ({ east: new MemoryParticipant(), west: new MemoryParticipant() });

function assertEnded(participants: ReturnType<typeof pair>, outcome: "commit" | "abort"): void {
  for (const name of ["east", "west"] as const) {
    const { held, committed } = participants[name];
    assert.deepEqual([held.size, committed], [0, outcome === "commit" ? [WORK[name]] : []], name);
  }
}

/** Puts `around` between the coordinator and its request to commit. */
function aroundCommit(around: <T>(send: () => Promise<T>) => Promise<T>): Wrap {
  return (inner) => ({
    run: (procedure, steps, options) => {
      const send = () => inner.run(procedure, steps, options);
      return (steps as Step[])[0]?.do === "commit" ? around(send) : send();
    },
  });
}

/** Runs a transaction whose request to commit is held up. Resolves when all have prepared. */
async function delayedCommit({ q, clock }: Virtual, participants: ReturnType<typeof pair>) {
  const request = gate("commit");
  let onReply = (): void => {};
  const replied = new Promise<void>((resolve) => (onReply = resolve));
  const timeout = fail("TIMEOUT", { object: "test", what: "got no reply", remedy: "" });
  const delaying = aroundCommit(async (send) => {
    void Promise.resolve(request.hook("commit")).then(send).then(onReply, onReply);
    await clock.sleep(SECOND.timeoutMs);
    throw timeout;
  });
  const running = twoPhase(wrapped(q, delaying), "bank", { participants }).run(WORK, SECOND);
  const ended = assert.rejects(running, { code: "TIMEOUT", outcome: "indefinite" });
  await request.reached;
  await clock.runUntil(ended);
  return { arrive: () => (request.open(), replied) };
}

test("[TPC-4] a coordinator that is paused after both prepares loses to recovery, and aborts", async () => {
  await using world = await virtual();
  const participants = pair();
  const { commitment } = world.q;
  const paused = gate("prepare");
  participants.west.after = paused.hook;
  // When the process continues, it sends its decision before any of its timers has fired.
  const clock = { ...idle(commitment.clock), after: () => () => {} };
  const coordinator = twoPhase({ commitment: { ...commitment, clock } }, "bank", { participants });
  const running = coordinator.run(WORK, SECOND);
  await paused.reached;
  const bank = world.q.twoPhase("bank", { participants });
  await world.clock.advance(999);
  assert.deepEqual(await bank.recover(), NOTHING);
  await world.clock.advance(1);
  assert.deepEqual(await bank.recover(), { committed: 0, aborted: 2 });
  assert.equal((await bank.explain()).oldest, undefined);
  paused.open();
  await assert.rejects(running, { code: "TIMEOUT", outcome: "definite", message: /was aborted/ });
  assertEnded(participants, "abort");
});

test("[TPC-4] a decision to commit that arrives while recovery rolls back is refused", async () => {
  await using world = await virtual();
  const participants = pair();
  const commit = await delayedCommit(world, participants);
  const rollback = gate("abort");
  participants.west.before = rollback.hook;
  const bank = world.q.twoPhase("bank", { participants });
  const recovering = bank.recover();
  await rollback.reached;
  await commit.arrive();
  assert.equal((await bank.explain()).aborting, 1);
  await bank.recover();
  rollback.open();
  await recovering;
  assertEnded(participants, "abort");
});

test("[TPC-4] recovery that has seen an undecided transaction commits it, if the decision arrives first", async () => {
  await using world = await virtual();
  const participants = pair();
  const commit = await delayedCommit(world, participants);
  const slow = wrapped(world.q, (inner) => ({
    run: (...all) => commit.arrive().then(() => inner.run(...all)),
  }));
  const recovered = await twoPhase(slow, "bank", { participants }).recover();
  assert.deepEqual(recovered, { committed: 2, aborted: 0 });
  assertEnded(participants, "commit");
});

test("[TPC-3] a lost reply to the decision is indefinite, and recovery applies what was stored", async () => {
  const lost = fail("UNAVAILABLE", { object: "test", what: "lost the reply", remedy: "" });
  for (const outcome of ["commit", "abort"] as const) {
    await using world = await virtual();
    const participants = pair();
    const losing = aroundCommit(async (send) => {
      if (outcome === "commit") await send();
      throw lost;
    });
    const running = twoPhase(wrapped(world.q, losing), "bank", { participants }).run(WORK, SECOND);
    await assert.rejects(running, { outcome: "indefinite", message: /transaction quorate\./ });
    assert.deepEqual([participants.east.held.size, participants.west.held.size], [1, 1]);
    await world.clock.advance(1_000);
    await world.q.twoPhase("bank", { participants }).recover();
    assertEnded(participants, outcome);
  }
});

test("[TPC-3] a coordinator aborts without the backend if its decision was certainly not stored", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const participants = pair();
  const bank = faulty.q.twoPhase("bank", { participants });
  participants.west.after = () => faulty.refuse("OVERLOADED");
  await assert.rejects(bank.run(WORK), { code: "OVERLOADED", outcome: "definite" });
  assertEnded(participants, "abort");
  faulty.refuse("UNAVAILABLE");
  await assert.rejects(bank.run(WORK), { code: "UNAVAILABLE", outcome: "definite" });
});

test("[TPC-2] participants prepare in the order of their names, and one that hangs is aborted in time", async () => {
  await using world = await virtual();
  const { east, west } = pair();
  west.after = gate("prepare").hook;
  const bank = world.q.twoPhase("bank", { participants: { west, east } });
  const running = assert.rejects(bank.run({ west: "credit", east: "debit" }, SECOND), {
    code: "TIMEOUT",
    outcome: "definite",
    message: /waiting for participant west after 1000 ms/,
  });
  await world.clock.advance(999);
  assert.equal(east.held.size, 1);
  await world.clock.runUntil(running, { withinMs: 1 });
  assertEnded({ east, west }, "abort");
});

test("[TPC-5] a commit is remembered until a process with the last participant applies it", async () => {
  await using world = await virtual();
  const participants = pair();
  const { east, west } = participants;
  const coordinator = await world.another("coordinator");
  const stuck = gate("commit");
  [east.before, west.before] = [stuck.hook, gate("commit").hook];
  coordinator.q.twoPhase("bank", { participants }).run(WORK, SECOND).catch(assert.fail);
  await world.clock.runUntil(stuck.reached);
  coordinator.kill();
  await world.clock.advance(1_000);
  for (const some of [{ east }, { east }, { west }]) {
    assert.equal((await world.q.twoPhase("bank").explain()).committing, 1);
    await world.q.twoPhase("bank", { participants: some as never }).recover();
  }
  assertEnded(participants, "commit");
  assert.equal((await world.q.twoPhase("bank").explain()).oldest, undefined);
});

test("[TPC-7] recovery leaves the work of other stores, namespaces, names and programs alone", async () => {
  await using world = await virtual();
  await using other = await virtual({ seed: 2 });
  const east = new MemoryParticipant();
  const options = { participants: { east } };
  const bank = world.q.twoPhase("bank", options);
  await bank.run({ east: "own" });
  east.held.set("another program.east", "foreign");
  east.before = failing("commit");
  for (const foreign of [
    other.q.twoPhase("bank", options),
    world.q.namespace("tenant").twoPhase("bank", options),
    world.q.twoPhase("shop", options),
  ])
    assert.ok((await foreign.run({ east: "foreign" })).ok);
  await world.clock.advance(60_000);
  assert.deepEqual(await bank.recover(), NOTHING);
  assert.deepEqual(await world.q.twoPhase("unused", options).recover(), NOTHING);
  assert.equal(east.held.size, 4);
});

/** Runs the steps of one object on a store whose token base the test can change. */
function stepsOn(tokenBase: number) {
  const store = Object.assign(new ProcedureStore(), { tokenBase });
  const prefix = "two-phase/bank/";
  const run = (step: Step) => unwrapStep(store.run(twoPhaseSteps, [step])[0]);
  const begin = (random: string): string => {
    const given = { random, participants: ["east"], coordinator: "", timeoutMs: 0 };
    return must(run({ do: "begin", prefix, ...given }).id, "an id");
  };
  return { store, prefix, run, begin };
}

test("[TPC-7] clients that can and cannot read the token base recover each other's transactions", () => {
  for (const first of [0, 7]) {
    const { store, prefix, run, begin } = stepsOn(first);
    const id = begin("a");
    store.tokenBase = 7 - first;
    assert.equal(run({ do: "recover", prefix, id, participant: "east" }).decision, "abort");
  }
});

test("[TPC-7] a restored store finishes the decisions that it has, and presumes no others", () => {
  const { store, prefix, run, begin } = stepsOn(7);
  const [decided, undecided, lost] = [begin("a"), begin("b"), begin("c")];
  run({ do: "commit", prefix, id: decided });
  run({ do: "settle", decision: "abort", prefix, id: lost, participants: ["east"] });
  store.tokenBase--;
  assert.deepEqual(
    [decided, undecided, lost, begin("d")].map(
      (id) => run({ do: "recover", prefix, id, participant: "east" }).decision,
    ),
    ["commit", "unknown", "unknown", "abort"],
  );
  assert.equal(run({ do: "commit", prefix, id: undecided }).decision, "unknown");
});

test("[TPC-14] a coordinator's report brings back a decision that a failover has lost", () => {
  const { store, prefix, run, begin } = stepsOn(7);
  const id = begin("a");
  store.skips = [[10, 100]];
  run({ do: "settle", decision: "commit", prefix, id, participants: [] });
  assert.equal(run({ do: "recover", prefix, id, participant: "east" }).decision, "commit");
});

test("[TPC-7] after a restart, recovery aborts only the transactions that have a record", () => {
  const { store, prefix, run, begin } = stepsOn(7);
  const [undecided, missing, silent] = [begin("a"), begin("b"), begin("c")];
  run({ do: "settle", decision: "abort", prefix, id: missing, participants: ["east"] });
  store.skips = [[10, 100, 0]];
  run({ do: "settle", decision: "abort", prefix, id: silent, participants: [], silent: "east" });
  assert.deepEqual(
    [undecided, missing, silent].map(
      (id) => run({ do: "recover", prefix, id, participant: "east" }).decision,
    ),
    ["abort", "unknown", "abort"],
  );
});

test("[TPC-8] recovery outlasts an outage and a participant that hangs, and logs each once", async () => {
  await using world = await virtual();
  const lines: string[] = [];
  await using faulty = faultyConnection(world.q, { warn: (line) => void lines.push(line) });
  const participants = pair();
  const { east, west } = participants;
  east.before = west.before = failing("commit");
  await world.q.twoPhase("bank", { participants }).run(WORK);
  [east.before, west.before] = [() => new Promise(() => {}), () => {}];
  faulty.refuse("UNAVAILABLE");
  const recovering = faulty.q.twoPhase("bank", { participants }).keepRecovering({ everyMs: 10 });
  await world.clock.advance(20_000);
  assert.ok(faulty.refused <= 25, `${faulty.refused} requests`);
  faulty.heal();
  await world.clock.advance(2_000);
  assert.deepEqual([east.committed, west.committed], [[], ["credit"]]);
  east.before = () => {};
  await world.clock.advance(12_000);
  assertEnded(participants, "commit");
  assert.deepEqual(
    lines.map((line) => /participant (\w+ \w+)/.exec(line)?.[1]),
    ["west failed", "east failed", "west works", "east works"],
  );
  await world.clock.runUntil(Promise.all([faulty.q.close(), recovering]), { withinMs: 0 });
});

test("[TPC-9] [INPUT-7] an unreadable record is named and never presumed aborted, and stops no other", async () => {
  await using world = await virtual();
  const { q } = world;
  const east = new MemoryParticipant();
  const bank = q.twoPhase("bank", { participants: { east } });
  east.before = failing("commit");
  const damaged = await bank.run({ east: "damaged" });
  await bank.run({ east: "intact" });
  assert.ok(damaged.ok);
  await q.kv.put(`two-phase/bank/t/${damaged.id}`, "junk");
  east.before = () => {};
  await assert.rejects(bank.recover(), { code: "LAYOUT" });
  assert.deepEqual([east.committed, [...east.held.values()]], [["intact"], ["damaged"]]);
  assert.deepEqual((await bank.explain()).unreadable, [damaged.id]);
});

test("[TPC-1] invalid participants and work are refused before anything is stored", async () => {
  await using world = await virtual();
  const { q } = world;
  const { east } = pair();
  const bank = q.twoPhase("bank", { participants: { east } });
  for (const call of [
    () => q.twoPhase("bank", { participants: { "a.b": east } }),
    () => q.twoPhase("bank", { participants: { east: {} as never } }),
    () => q.twoPhase("bank", { participants: [east] as never }),
    () => q.twoPhase("bank").recover(),
    () => bank.run({}),
    () => bank.run({ east: undefined as never }),
    () => bank.run({ constructor: "" } as never),
    () => bank.run({ east: "" }, { timeoutMs: Infinity }),
    () => bank.keepRecovering({ everyMs: 0 }),
  ])
    await assert.rejects(async () => await call(), { code: "INVALID" }, String(call));
  assert.deepEqual(await q.explain("bank"), []);
});

test("[TPC-4] a participant that is down leaves no records, and recovery finds what it has prepared", async () => {
  await using world = await virtual();
  const participants = pair();
  const bank = world.q.twoPhase("bank", { participants });
  [participants.west.after, participants.west.before] = [failing("prepare"), failing("abort")];
  for (let count = 0; count < 10; count++) assert.equal((await bank.run(WORK)).ok, false);
  assert.deepEqual([(await bank.explain()).aborting, participants.west.held.size], [0, 10]);
  let [inside, most] = [0, 0];
  participants.west.before = async () => void (most = Math.max(most, ++inside));
  participants.west.after = async () => void inside--;
  assert.deepEqual(await bank.recover(), { committed: 0, aborted: 10 });
  assert.ok(most <= 4, `${most} calls at once`);
});

test("[TPC-13] a transaction that recovery has not ended 10 s after its time is trouble", async () => {
  await using world = await virtual();
  const participants = pair();
  const bank = world.q.twoPhase("bank", { participants });
  const { before } = participants.west;
  participants.west.before = failing("commit");
  await bank.run(WORK, SECOND);
  const explainedAfter = async (ms: number): Promise<unknown> => {
    await world.clock.advance(ms);
    const { summary, trouble } = await bank.explain();
    return [summary, trouble];
  };
  assert.deepEqual(await explainedAfter(9_000), ["1 in doubt, 1 committing", undefined]);
  assert.deepEqual(await explainedAfter(3_000), [
    "1 in doubt, 1 committing",
    "1 in doubt and not recovered, the oldest has waited 12 s for west",
  ]);
  participants.west.before = before;
  await bank.recover();
  assert.deepEqual(await explainedAfter(0), ["nothing in doubt", undefined]);
});
