/**
 * Random schedules on three processes, which are compared with the reference model after each step.
 * `--effort 2000` runs all 10,000 schedules of each type.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { must } from "../../../src/base/assert.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import type { Crdt } from "../../../src/sdk/structures/index.ts";
import { seeds } from "../../support/effort.ts";
import type { Update } from "./models.ts";
import {
  BUFFER_BYTES,
  OPERATION_BASED,
  Process,
  STATE_BASED,
  type OperationCrdt,
  type Parcel,
  type Subject,
} from "./subjects.ts";

const STEPS = 30;

function forEachSeed(t: TestContext, ms: number, run: (random: Prng) => void): void {
  let count = 0;
  for (const seed of seeds({ count: 10_000, ms })) {
    try {
      run(prng(seed));
    } catch (cause) {
      throw new Error(`QUORATE_SEED=${seed} fails`, { cause });
    }
    count++;
  }
  t.diagnostic(`${count} schedules`);
}

function shuffle<T>(items: readonly T[], random: Prng): T[] {
  const left = [...items];
  return items.flatMap(() => left.splice(random.below(left.length), 1));
}

/**
 * Any delta or state that was ever sent can arrive at any process, at any time, or never. A restart
 * goes back to any state that was ever saved.
 */
function runStates(subject: Subject<Crdt>, random: Prng) {
  const processes = [0, 1, 2].map(() => new Process(subject, random));
  const deltas: Parcel[] = [];
  const states = [random.pick(processes).snapshot()];
  const deliver = (to: Process<Crdt>, { bytes, updates }: Parcel): void => {
    to.object.merge(subject.open(undefined, bytes));
    to.learn(updates);
  };
  for (let step = 0; step < STEPS; step++) {
    const [at, action] = [random.below(3), random.below(20)];
    const process = must(processes[at], "there are three");
    if (action < 8 || deltas.length === 0) {
      const [delta, update] = process.edit(step);
      deltas.push({ bytes: (delta as Crdt).toBytes(), updates: [update] });
    } else if (action < 15) deliver(process, random.pick(deltas));
    else if (action < 17) states.push(process.snapshot());
    else if (action < 19) deliver(process, random.pick(states));
    else processes[at] = new Process(subject, random, random.pick(states));
  }
  return { processes, deltas, states, deliver };
}

for (const subject of STATE_BASED) {
  test(`[CRDT-1] replicas of ${subject.name} equal the model, and end with equal bytes`, (t) =>
    forEachSeed(t, 40, (random) => {
      const { processes, deltas, deliver } = runStates(subject, random);
      const fromDeltas = new Process(subject, random);
      for (const { bytes } of shuffle(deltas, random))
        fromDeltas.object.merge(subject.open(undefined, bytes));
      fromDeltas.learn(deltas.flatMap(({ updates }) => updates));
      // A restart may have lost an update that no other process got. Its delta arrives now.
      for (const delta of deltas)
        if (!processes.some(({ known }) => delta.updates.every((each) => known.has(each))))
          deliver(random.pick(processes), delta);
      const states = processes.map((each) => each.snapshot());
      for (const process of processes) {
        for (const state of shuffle(states, random)) deliver(process, state);
        assert.deepEqual(process.object.toBytes(), fromDeltas.object.toBytes());
      }
    }));

  test(`[CRDT-2] merging ${subject.name} is commutative, associative and idempotent, and reports a change`, (t) =>
    forEachSeed(t, 20, (random) => {
      const { processes, deltas, states } = runStates(subject, random);
      const all = [...deltas, ...states, ...processes.map((each) => each.snapshot())];
      const join = (left: Uint8Array, right: Uint8Array): Uint8Array => {
        const [target, source] = [subject.open(undefined, left), subject.open(undefined, right)];
        const hasChanged = target.merge(source);
        const joined = target.toBytes();
        assert.equal(hasChanged, Buffer.compare(joined, left) !== 0);
        assert.equal(target.merge(target), false);
        // The objects share nothing, so later changes of the target leave the source alone.
        target.merge(random.pick(processes).object);
        assert.deepEqual(source.toBytes(), right);
        return joined;
      };
      const pick = (): Uint8Array => random.pick(all).bytes;
      const [a, b, c] = [pick(), pick(), pick()];
      assert.deepEqual(join(a, b), join(b, a));
      assert.deepEqual(join(join(a, b), c), join(a, join(b, c)));
      assert.deepEqual(join(a, a), a);
      const process = random.pick(processes);
      const before = process.object.toBytes();
      const [delta] = process.edit(STEPS);
      assert.deepEqual(join(before, (delta as Crdt).toBytes()), process.object.toBytes());
    }));
}

interface Sent {
  readonly bytes: Uint8Array;
  readonly update: Update;
  readonly past: readonly Update[];
}

/** A process with a model of its buffer, which applies a message once its whole past is known. */
class Receiver extends Process<OperationCrdt> {
  readonly #buffer = new Set<Sent>();

  receive(message: Sent): void {
    const isDue = ({ past }: Sent): boolean => past.every((each) => this.known.has(each));
    const bytesOf = (all: Iterable<Sent>) => [...all].reduce((n, m) => n + m.bytes.length, 0);
    const result = this.object.receive(message.bytes);
    const duplicate = this.known.has(message.update) || this.#buffer.has(message);
    if (!duplicate && !isDue(message) && bytesOf([...this.#buffer, message]) > BUFFER_BYTES)
      return assert.equal(result.ok || result.reason, "full");
    if (!duplicate) this.#buffer.add(message);
    let applied = 0;
    for (let due; (due = [...this.#buffer].find(isDue)) !== undefined; applied++) {
      this.#buffer.delete(due);
      this.known.add(due.update);
    }
    assert.deepEqual(result, { ok: true, applied, duplicate });
    assert.equal(this.object.explain().bufferedBytes, bytesOf(this.#buffer));
    if (applied > 0) this.learn([]);
  }
}

for (const subject of OPERATION_BASED)
  test(`[CRDT-20] replicas of ${subject.name} apply each message once and in causal order, and end equal`, (t) =>
    forEachSeed(t, 40, (random) => {
      const processes = [0, 1, 2].map(() => new Receiver(subject, random));
      const sent: Sent[] = [];
      const snapshots = [random.pick(processes).snapshot()];
      for (let step = 0; step < STEPS; step++) {
        const [at, action] = [random.below(3), random.below(20)];
        const process = must(processes[at], "there are three");
        if (action < 7 || sent.length === 0) {
          const past = [...process.known];
          const [bytes, update] = process.edit(step);
          sent.push({ bytes: bytes as Uint8Array, update, past });
        } else if (action < 17) process.receive(random.pick(sent));
        else if (action < 19) snapshots.push(process.snapshot());
        else processes[at] = new Receiver(subject, random, random.pick(snapshots));
      }
      for (const process of processes) {
        while (process.known.size < sent.length)
          for (const message of shuffle(sent, random))
            if (!process.known.has(message.update)) process.receive(message);
        assert.deepEqual(process.object.toBytes(), processes[0]?.object.toBytes());
      }
    }));
