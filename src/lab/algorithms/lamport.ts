/**
 * Lamport's mutual exclusion. Every node keeps a copy of one queue of requests, ordered by logical
 * time. The comments refer to the paper's five rules by number.
 *
 * A request needs a reply from every node, so one crash or lost message blocks all nodes.
 */
import { type Algorithm, byStamp, type Stamp } from "../algorithm.ts";
import { send, type Effects, type Self } from "../protocol.ts";
import { type Contender, enter, leave, mutualExclusion } from "./critical-section.ts";

interface State extends Contender {
  clock: number;
  queue: Stamp[];
  /** The logical time of the latest message from each node. */
  heard: Record<number, number>;
}

type Message = { kind: "request" | "ack" | "release"; time: number };

export const lamport: Algorithm<State, Message> = {
  ...mutualExclusion,
  name: "lamport",
  title: "Lamport's mutual exclusion",
  source: 'Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System" (1978)',
  safeguard: { text: "Each link delivers its messages in order.", fault: "reorder" },
  scenario: {
    seed: 1211,
    safe: "n1 and n2 request at the same logical time. n2 receives n1's request before n1's ack, so it knows that n1 is first.",
    unsafe:
      "The ack of n1 overtakes its request. n2 sees no earlier request and enters. Then n1 enters too.",
  },
  faults: ["pause", "drift"],
  init: ({ id }) => ({ id, wanted: 0, isInside: false, clock: 0, queue: [], heard: {} }),

  *step(state, input, self) {
    if ("from" in input) {
      state.clock = Math.max(state.clock, input.time) + 1;
      state.heard[input.from] = Math.max(state.heard[input.from] ?? 0, input.time);
    }
    switch (input.kind) {
      case "command":
        if (++state.wanted === 1) yield* request(state, self);
        break;
      case "request": // Lamport's rule 2: queue the request and acknowledge it.
        state.queue = [...state.queue, { time: input.time, id: input.from }].sort(byStamp);
        yield send(input.from, { kind: "ack", time: state.clock });
        break;
      case "timer": // Lamport's rule 3: on leaving, dequeue the request and notify the others.
        leave(state);
        state.queue = state.queue.filter(({ id }) => id !== self.id);
        yield send(self.others, { kind: "release", time: ++state.clock });
        if (state.wanted > 0) yield* request(state, self);
        break;
      case "release": // Lamport's rule 4: on a release, dequeue the sender's request.
        state.queue = state.queue.filter(({ id }) => id !== input.from);
        break;
      default:
    }
    if (!state.isInside && isGranted(state, self)) yield* enter(state);
  },
};

/**
 * Requests the critical section (Lamport's rule 1). The request goes last in this node's queue,
 * because the node's clock is ahead of every queued request.
 */
function* request(state: State, { id, others }: Self): Effects<Message> {
  state.queue.push({ time: ++state.clock, id });
  yield send(others, { kind: "request", time: state.clock });
}

/**
 * Reports whether this node may enter (Lamport's rule 5). Its request must be first in the queue,
 * and every other node must have sent a message with a later timestamp. Links are ordered, so no
 * earlier request can still be in flight.
 */
function isGranted({ queue: [first], heard }: State, self: Self): boolean {
  return first?.id === self.id && self.others.every((id) => (heard[id] ?? 0) > first.time);
}
