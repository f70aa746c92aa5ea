/**
 * Total order broadcast by agreed priorities: Skeen's algorithm, called ABCAST in ISIS.
 *
 * Each node proposes a priority for a message. The sender makes the highest proposal final. Nodes
 * deliver in the order of final priorities. A priority can only grow, so a final message at the
 * front of the queue cannot be overtaken. The values of the messages must differ. It needs a
 * proposal from every node. To survive crashes, use a log of Multi-Paxos or Raft.
 */
import { must } from "../../base/assert.ts";
import { type Algorithm, byStamp, findDivergence, type Stamp } from "../algorithm.ts";
import { note, send, type Effects, type Self } from "../protocol.ts";

interface State {
  readonly id: number;
  /** The highest priority that this node has proposed or seen. */
  clock: number;
  queue: { readonly value: string; readonly priority: Stamp; readonly isFinal: boolean }[];
  /** The priorities that the nodes have proposed for each message sent by this node. */
  proposals: Map<string, Stamp[]>;
  /** The delivered messages. */
  log: string[];
}

type Message =
  | { kind: "message"; value: string }
  | { kind: "propose" | "final"; value: string; priority: Stamp };

export const totalOrder: Algorithm<State, Message> = {
  name: "total-order",
  title: "Total order broadcast",
  source: 'Birman and Joseph, "Reliable Communication in the Presence of Failures" (1987)',
  invariant: "All nodes deliver the messages in the same order.",
  safeguard: { text: "A node holds a message back while another one may still come before it." },
  scenario: {
    seed: 922,
    safe: "n1 knows the final priority of A first. It holds A back, because B may still come before it. (2.3 is priority 2, proposed by n3.)",
    unsafe: "n1 delivers A at once. The others have delivered B first.",
  },
  faults: ["reorder", "pause"],
  commands: (all) => [
    { node: 1, name: "broadcast", value: "A", jitterMs: 20 },
    { node: all.length, name: "broadcast", value: "B", jitterMs: 20 },
  ],
  init: ({ id }) => ({ id, clock: 0, queue: [], proposals: new Map(), log: [] }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        state.proposals.set(input.value, []);
        yield send(self.all, { kind: "message", value: input.value });
        break;
      case "message": {
        const proposal = { value: input.value, priority: { time: ++state.clock, id: self.id } };
        state.queue.push({ ...proposal, isFinal: false });
        yield send(input.from, { kind: "propose", ...proposal });
        break;
      }
      case "propose": {
        const proposals = must(state.proposals.get(input.value), "this node sent the message");
        if (proposals.push(input.priority) < self.all.length) break;
        const priority = proposals.reduce((a, b) => (byStamp(a, b) > 0 ? a : b));
        yield send(self.all, { kind: "final", value: input.value, priority });
        break;
      }
      case "final": {
        const { value, priority } = input;
        state.clock = Math.max(state.clock, priority.time);
        state.queue = state.queue.map((each) =>
          each.value === value ? { value, priority, isFinal: true } : each,
        );
        yield* deliver(state, self);
        if (!state.log.includes(value)) yield note(`holds ${value} back`);
        break;
      }
      default:
    }
  },

  violation: ({ states }) => findDivergence(states),
  goal: ({ states, alive }) =>
    states
      .flatMap(({ proposals }) => [...proposals.keys()])
      .every((value) => alive.every(({ log }) => log.includes(value))),
  label: (message) =>
    `${message.kind} ${message.value}${"priority" in message ? ` at ${message.priority.time}.${message.priority.id}` : ""}`,
};

function* deliver(state: State, { safe }: Self): Effects<Message> {
  for (const { value, isFinal } of state.queue.sort((a, b) => byStamp(a.priority, b.priority))) {
    if (isFinal) {
      state.log.push(value);
      yield note(`delivers ${value}`);
    } else if (safe) break;
  }
  state.queue = state.queue.filter(({ value }) => !state.log.includes(value));
}
