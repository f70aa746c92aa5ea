/**
 * CAP and PACELC: one register on every node, in two modes. Node 1 writes 1, 2, 3 and so on.
 *
 * - Consistent, with the safeguard: this is `abd`. Each operation waits for a majority. A node that
 *   a partition cuts off cannot answer.
 * - Available, without it: a node answers from its own copy, and the writer updates the others in
 *   the background. A read can miss a write that has finished.
 *
 * No register has both properties, because a node that hears nothing cannot tell whether there was a
 * write (CAP). Without a partition, the same choice is one between latency and consistency (PACELC).
 */
import type { Algorithm } from "../algorithm.ts";
import {
  clearTimer,
  note,
  record,
  send,
  setTimer,
  type Effects,
  type Input,
  type Self,
} from "../protocol.ts";
import { abd, type Message, type State } from "./abd.ts";

const RESEND_MS = 70;

export const cap: Algorithm<State, Message> = {
  ...abd,
  name: "cap",
  title: "CAP and PACELC: consistent or available",
  source:
    'Gilbert and Lynch, "Brewer\'s Conjecture and the Feasibility of Consistent, Available, Partition-Tolerant Web Services" (2002); Abadi, "Consistency Tradeoffs in Modern Distributed Database System Design" (2012)',
  safeguard: { text: "An operation waits for a majority. Without it, each node answers at once." },
  scenario: {
    seed: 68,
    safe: "Consistent. A partition cuts off n3, while n1 and n2 go on. The read of n3 returns 1, but only after the partition has healed.",
    unsafe: "Available. n3 answers at once, and returns 0 after the write of 1 has finished.",
  },
  timing: "synchronous",
  faults: ["partition"],
  commands: (all) => [
    { node: 1, name: "write", atMs: 30 },
    { node: 2, name: "read", atMs: 31, jitterMs: 30 },
    { node: all.length, name: "read", atMs: 62, jitterMs: 10 },
  ],
  step: (state, input, self) =>
    self.safe ? abd.step(state, input, self) : available(state, input, self),
  goal: ({ alive }) => alive.every(({ request }) => request === undefined),
};

function* available(state: State, input: Input<Message>, self: Self): Effects<Message> {
  switch (input.kind) {
    case "command": {
      const isWrite = input.name === "write";
      yield record("begin");
      if (isWrite) {
        state.request = { kind: "store", round: ++state.round, value: ++state.value };
        state.replied.clear();
        yield* replicate(state, self);
      }
      yield record("end", state.value);
      yield note(`${isWrite ? "has written" : "read returns"} ${state.value}`);
      break;
    }
    case "store":
      yield* abd.step(state, input, self);
      break;
    case "ack":
      if (input.round !== state.round) break;
      if (state.replied.add(input.from).size < self.others.length) break;
      state.request = undefined;
      yield clearTimer("resend");
      break;
    default:
      yield* replicate(state, self);
  }
}

/** Sends the last write to the nodes that lack it, so the copies agree after a partition. */
function* replicate({ request, replied }: State, { others }: Self): Effects<Message> {
  if (request === undefined) return;
  yield send(
    others.filter((id) => !replied.has(id)),
    request,
  );
  yield setTimer("resend", RESEND_MS);
}
