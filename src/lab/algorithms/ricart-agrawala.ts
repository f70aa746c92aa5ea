/**
 * Ricart and Agrawala's mutual exclusion. A node enters when all others have replied. A node with
 * an earlier request defers its reply until it leaves, so the reply also serves as Lamport's
 * release.
 *
 * Links may reorder messages. One crash or lost message blocks all nodes.
 */
import type { Algorithm } from "../algorithm.ts";
import { note, send, type Effects, type Self } from "../protocol.ts";
import { type Contender, enter, leave, mutualExclusion } from "./critical-section.ts";

interface State extends Contender {
  /** The sequence number of this node's request, and the highest that it has seen. */
  sequence: number;
  highest: number;
  outstandingReplies: number;
  deferred: number[];
}

type Message = { kind: "request"; number: number } | { kind: "reply" };

export const ricartAgrawala: Algorithm<State, Message> = {
  ...mutualExclusion,
  name: "ricart-agrawala",
  title: "Ricart-Agrawala mutual exclusion",
  source:
    'Ricart and Agrawala, "An Optimal Algorithm for Mutual Exclusion in Computer Networks" (1981)',
  safeguard: { text: "The lower id wins if two requests have the same number." },
  scenario: {
    seed: 197,
    safe: "n1 and n2 choose the same number. n1 has the lower id, so it defers its reply until it leaves.",
    unsafe: "Neither request is earlier, so both nodes reply and both enter.",
  },
  faults: ["pause", "drift", "reorder"],
  init: ({ id }) => ({
    id,
    wanted: 0,
    isInside: false,
    sequence: 0,
    highest: 0,
    outstandingReplies: 0,
    deferred: [],
  }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        if (++state.wanted === 1) yield* request(state, self);
        break;
      case "request": {
        state.highest = Math.max(state.highest, input.number);
        const winsTie = self.safe && state.sequence === input.number && self.id < input.from;
        if (state.wanted > 0 && (state.sequence < input.number || winsTie)) {
          state.deferred.push(input.from);
          yield note(`defers n${input.from}`);
        } else yield send(input.from, { kind: "reply" });
        break;
      }
      case "reply":
        if (--state.outstandingReplies === 0) yield* enter(state);
        break;
      case "timer":
        leave(state);
        yield send(state.deferred.splice(0), { kind: "reply" });
        if (state.wanted > 0) yield* request(state, self);
        break;
      default:
    }
  },
};

function* request(state: State, { others }: Self): Effects<Message> {
  state.sequence = ++state.highest;
  state.outstandingReplies = others.length;
  yield send(others, { kind: "request", number: state.sequence });
}
