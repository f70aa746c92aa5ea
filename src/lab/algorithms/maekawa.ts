/**
 * Maekawa's mutual exclusion. A node needs only the votes of its quorum, which is its row and its
 * column in a grid. Any two quorums share a node, and each node votes for one request at a time.
 *
 * Requests that each hold some of the votes could deadlock. So when an earlier request arrives, a
 * voter sends `inquire` to ask for its vote back. The requester returns the vote if another voter
 * has sent it `failed`.
 *
 * Deviation: a request that loses the first place in a queue also gets `failed`. The paper's
 * version can deadlock without that (Sanders, "The Information Structure of Distributed Mutual
 * Exclusion Algorithms", 1987). Links must be reliable and ordered.
 */
import { type Algorithm, byStamp, type Stamp } from "../algorithm.ts";
import { note, send, type Effects, type Self } from "../protocol.ts";
import { type Contender, enter, leave, mutualExclusion } from "./critical-section.ts";

interface State extends Contender {
  clock: number;
  // Requester state.
  votes: Set<number>;
  inquirers: number[];
  hasFailed: boolean;
  // Voter state.
  lockedFor: Stamp | undefined;
  waiting: Stamp[];
}

type Message =
  | { kind: "request"; time: number }
  | { kind: "locked" | "failed" | "inquire" | "relinquish" | "release" };

export const maekawa: Algorithm<State, Message> = {
  ...mutualExclusion,
  name: "maekawa",
  title: "Maekawa's mutual exclusion",
  source: 'Maekawa, "A √N Algorithm for Mutual Exclusion in Decentralized Systems" (1985)',
  safeguard: { text: "A voter asks for its vote back when an earlier request arrives." },
  scenario: {
    seed: 1443,
    safe: "n1 and n4 both need the votes of n2 and n3, and each gets one. n2 inquires, n4 relinquishes, and n1 enters first.",
    unsafe: "n1 and n4 each keep one vote and wait for the other.",
  },
  nodes: 4,
  faults: ["pause", "drift"],
  commands: (all) =>
    mutualExclusion.commands(all.filter((id) => id % 3 === 1 || id === all.length)),
  init: ({ id }) => ({
    id,
    wanted: 0,
    isInside: false,
    clock: 0,
    votes: new Set(),
    inquirers: [],
    hasFailed: false,
    lockedFor: undefined,
    waiting: [],
  }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        if (++state.wanted === 1) yield* request(state, self);
        break;
      case "request":
        state.clock = Math.max(state.clock, input.time);
        yield* enqueue(state, { time: input.time, id: input.from }, self);
        break;
      case "inquire":
        // Ignore an inquiry about a vote that this node has already released.
        if (state.votes.has(input.from)) state.inquirers.push(input.from);
        yield* relinquish(state);
        break;
      case "failed":
        state.hasFailed = true;
        yield* relinquish(state);
        break;
      case "relinquish":
        if (state.lockedFor !== undefined) state.waiting.push(state.lockedFor);
        yield* lockForFirst(state);
        break;
      case "locked":
        if (state.votes.add(input.from).size === quorum(self).length) yield* enter(state);
        break;
      case "timer":
        leave(state);
        state.votes.clear();
        state.inquirers = [];
        state.hasFailed = false;
        yield send(quorum(self), { kind: "release" });
        if (state.wanted > 0) yield* request(state, self);
        break;
      case "release":
        yield* lockForFirst(state);
        break;
      default:
    }
  },
};

/**
 * Returns the nodes in this node's row and column. Quorums intersect even if the last row of the
 * grid is incomplete.
 */
function quorum({ id, all }: Self): readonly number[] {
  const side = Math.ceil(Math.sqrt(all.length));
  return all.filter(
    (other) => other % side === id % side || Math.ceil(other / side) === Math.ceil(id / side),
  );
}

function* request(state: State, self: Self): Effects<Message> {
  yield send(quorum(self), { kind: "request", time: ++state.clock });
}

function* enqueue(state: State, arrived: Stamp, { safe }: Self): Effects<Message> {
  const { lockedFor, waiting } = state;
  waiting.push(arrived);
  const [first, second] = waiting.sort(byStamp);
  if (lockedFor === undefined) yield* lockForFirst(state);
  else if (first !== arrived || byStamp(lockedFor, arrived) < 0)
    yield send(arrived.id, { kind: "failed" });
  // The new request displaced `second` from the front of the queue. This node has already asked for
  // its vote back, so it only sends `failed` to `second`.
  else if (second !== undefined && byStamp(second, lockedFor) < 0)
    yield send(second.id, { kind: "failed" });
  else if (safe) yield send(lockedFor.id, { kind: "inquire" });
}

function* relinquish(state: State): Effects<Message> {
  if (!state.hasFailed || state.isInside) return;
  for (const voter of state.inquirers.splice(0)) {
    state.votes.delete(voter);
    yield send(voter, { kind: "relinquish" });
  }
}

function* lockForFirst(state: State): Effects<Message> {
  state.lockedFor = state.waiting.sort(byStamp).shift();
  if (state.lockedFor === undefined) return;
  yield note(`votes for n${state.lockedFor.id}`);
  yield send(state.lockedFor.id, { kind: "locked" });
}
