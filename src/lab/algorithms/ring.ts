/**
 * Election in a ring. Ids travel in one direction, and a node passes on only ids above its own.
 * So only the highest id gets all the way round, and its owner leads.
 *
 * It has no timeout, so slow messages do no harm. One crash or lost message stops the election.
 */
import { type Algorithm, formatNames } from "../algorithm.ts";
import { note, send } from "../protocol.ts";

interface State {
  readonly id: number;
  isParticipant: boolean;
  /** The id of the leader, or 0 if unknown. */
  leader: number;
}

type Message = { kind: "election"; id: number } | { kind: "elected"; id: number };

export const ring: Algorithm<State, Message> = {
  name: "ring",
  title: "Ring election",
  source:
    'Chang and Roberts, "An Improved Algorithm for Decentralized Extrema-Finding in Circular Configurations of Processes" (1979)',
  invariant: "All nodes that know a leader know the same one.",
  safeguard: { text: "A node never passes on an id below its own." },
  scenario: {
    seed: 595,
    safe: "n1 and n4 start. Each node replaces or drops a lower id, so only id 4 gets round the ring.",
    unsafe: "Every id is passed on. Both n1 and n4 get their own id back.",
  },
  nodes: 4,
  faults: ["pause", "reorder", "duplicate"],
  commands: (all) =>
    [1, all.length].map((node) => ({ node, name: "start election", jitterMs: 20 })),
  init: ({ id }) => ({ id, isParticipant: false, leader: 0 }),

  *step(state, input, { id, all, safe }) {
    const next = (id % all.length) + 1;
    switch (input.kind) {
      case "command":
        if (!state.isParticipant) yield send(next, { kind: "election", id });
        state.isParticipant = true;
        break;
      case "election":
        if (input.id === id) {
          state.leader = id;
          yield note("leads");
          yield send(next, { kind: "elected", id });
        } else if (input.id > id || !safe) yield send(next, { kind: "election", id: input.id });
        else if (!state.isParticipant) yield send(next, { kind: "election", id });
        else yield note(`drops id ${input.id}`);
        state.isParticipant = true;
        break;
      case "elected":
        if (input.id === id) break;
        state.leader = input.id;
        yield send(next, { kind: "elected", id: input.id });
        break;
      default:
    }
  },

  violation({ states }) {
    const leaders = states.filter(({ id }) => states.some(({ leader }) => leader === id));
    return leaders.length > 1 ? `${formatNames(leaders)} are both elected.` : undefined;
  },
  goal: ({ alive, states }) => alive.every(({ leader }) => leader === states.length),
  holds: ({ id, leader }) => leader === id,
};
