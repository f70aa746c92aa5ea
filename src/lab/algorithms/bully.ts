/**
 * The bully election. A node sends `election` to all nodes with higher ids. If none answers in
 * time, the node becomes the leader.
 *
 * Silence proves a crash only in the synchronous model, where messages have a known maximum delay.
 *
 * This is the common form with three kinds of message. It omits the paper's halt phase, so a
 * crashed node cannot rejoin. It also omits the failure detector, so a command starts the election.
 */
import { type Algorithm, formatNames } from "../algorithm.ts";
import { clearTimer, note, send, setTimer, type Effects, type Self } from "../protocol.ts";

/**
 * How long a node waits for an answer. It exceeds the longest round trip under synchronous timing,
 * even if the node's clock runs fast.
 */
const ANSWER_MS = 30;

interface State {
  readonly id: number;
  isElecting: boolean;
  /** The id of the leader, or 0 if unknown. */
  leader: number;
}

type Message = { kind: "election" } | { kind: "answer" } | { kind: "coordinator" };

export const bully: Algorithm<State, Message> = {
  name: "bully",
  title: "Bully election",
  source: 'Garcia-Molina, "Elections in a Distributed Computing System" (1982)',
  invariant: "At most one running node believes that it leads.",
  safeguard: { text: "Every message arrives before the timeout.", timing: "asynchronous" },
  scenario: {
    seed: 780,
    safe: "n1 and n2 get an answer from a higher node in time, so they wait. No node answers n3, so it leads.",
    unsafe:
      "The messages take longer than the timeout. n1 and n2 each mistake the silence for a crash, and both lead.",
  },
  timing: "synchronous",
  faults: ["crash", "drift", "reorder"],
  commands: () => [1, 2].map((node) => ({ node, name: "start election", jitterMs: 10 })),
  init: ({ id }) => ({ id, isElecting: false, leader: 0 }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        if (!state.isElecting) yield* elect(state, self);
        break;
      case "election":
        yield send(input.from, { kind: "answer" });
        if (!state.isElecting) yield* elect(state, self);
        break;
      case "answer":
        yield clearTimer("no answer");
        if (state.isElecting) yield setTimer("no coordinator", 3 * ANSWER_MS);
        break;
      case "timer":
        if (input.name === "no answer")
          yield send(self.all.slice(0, self.id), { kind: "coordinator" });
        else yield* elect(state, self);
        break;
      case "coordinator":
        state.leader = input.from;
        state.isElecting = false;
        yield clearTimer("no answer");
        yield clearTimer("no coordinator");
        yield note(leads(state) ? "leads" : `follows n${input.from}`);
        break;
      default:
    }
  },

  violation({ alive }) {
    const leaders = alive.filter(leads);
    return leaders.length > 1 ? `${formatNames(leaders)} both lead.` : undefined;
  },
  // The leader's id may exceed all live ids, because the winner may have crashed after announcing
  // itself.
  goal: ({ alive }) => alive.every(({ leader }) => alive.every(({ id }) => leader >= id)),
  holds: leads,
};

function* elect(state: State, self: Self): Effects<Message> {
  state.isElecting = true;
  yield send(self.all.slice(self.id), { kind: "election" });
  yield setTimer("no answer", ANSWER_MS);
}

function leads({ id, leader }: State): boolean {
  return leader === id;
}
