/**
 * Paxos chooses one value. Every node is acceptor and learner, and a command makes it a proposer.
 *
 * Any two majorities share an acceptor. So phase 1 shows a proposer every value that may be chosen
 * already. A proposer learns the result first and tells the others. The whole state is on disk.
 */
import { must } from "../../base/assert.ts";
import type { Algorithm } from "../algorithm.ts";
import { choose, clearTimer, note, send, setTimer, type Effects, type Self } from "../protocol.ts";

/** Longer than the two round trips of a proposal. */
export const RETRY_MS = 60;

export interface Proposal {
  readonly number: number;
  readonly value: string;
}

/** Accepted values by proposal number. */
export type Votes = Record<number, string>;

interface State {
  readonly id: number;
  // Proposer state.
  wanted: string | undefined;
  number: number;
  promises: Map<number, Proposal | undefined>;
  acceptors: Set<number>;
  // Acceptor state.
  promised: number;
  accepted: Proposal | undefined;
  /** Every value that this node has accepted. Only the invariant reads it. */
  votes: Votes;
  // Learner state.
  learned: Set<string>;
}

type Message =
  | { kind: "prepare"; number: number }
  | { kind: "promise"; number: number; accepted: Proposal | undefined }
  | { kind: "accept" | "accepted" | "chosen"; number: number; value: string };

export const paxos: Algorithm<State, Message> = {
  name: "paxos",
  title: "Paxos",
  source: 'Lamport, "Paxos Made Simple" (2001), §2',
  invariant: "Only one value is chosen, and it was proposed.",
  safeguard: { text: "A proposer adopts the highest-numbered value that the promises report." },
  scenario: {
    seed: 245,
    safe: "n1 and n2 accept A, so A is chosen. n3 wants B, but the promise of n2 reports A. So n3 proposes A. (#3 is a proposal number.)",
    unsafe:
      "n3 ignores the report and proposes B. Its number is higher, so a majority accepts B too.",
  },
  faults: [
    "loss",
    "duplicate",
    "reorder",
    "partition",
    "crash",
    "restart",
    "pause",
    "omission",
    "drift",
  ],
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: (all) => [
    { node: 1, name: "propose", value: "A" },
    { node: all.length, name: "propose", value: "B", jitterMs: 50 },
  ],
  init: ({ id }) => ({
    id,
    wanted: undefined,
    number: 0,
    promises: new Map(),
    acceptors: new Set(),
    promised: 0,
    accepted: undefined,
    votes: {},
    learned: new Set(),
  }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        state.wanted ??= input.value;
        yield* prepare(state, self);
        break;
      case "timer":
      case "restart":
        yield* prepare(state, self);
        break;
      case "choice":
        if (state.learned.size === 0) yield setTimer("retry", RETRY_MS * (1 + input.value));
        break;
      case "prepare": // Paxos phase 1b: promise to reject proposals with lower numbers.
        if (input.number <= state.promised) break;
        state.promised = input.number;
        yield send(input.from, { kind: "promise", number: input.number, accepted: state.accepted });
        break;
      case "promise":
        if (input.number !== state.number || state.promises.has(input.from)) break;
        if (state.promises.set(input.from, input.accepted).size === self.majority)
          yield* propose(state, self);
        break;
      case "accept": // Paxos phase 2b: accept the proposal, unless this node has promised a higher number.
        if (input.number < state.promised) {
          yield note(`ignores it: promised #${state.promised}`);
          break;
        }
        state.promised = input.number;
        state.accepted = { number: input.number, value: input.value };
        state.votes[input.number] = input.value;
        yield send(input.from, { kind: "accepted", ...state.accepted });
        break;
      case "accepted":
        if (input.number !== state.number || state.acceptors.has(input.from)) break;
        if (state.acceptors.add(input.from).size === self.majority)
          yield send(self.all, { kind: "chosen", number: input.number, value: input.value });
        break;
      case "chosen":
        if (!state.learned.has(input.value)) yield note(`learns ${input.value}`);
        state.learned.add(input.value);
        yield clearTimer("retry");
    }
  },

  violation({ states }) {
    const [value, other] = new Set([
      ...chosenValues(states.map(({ votes }) => votes)),
      ...states.flatMap(({ learned }) => [...learned]),
    ]);
    if (other !== undefined) return `Both ${value} and ${other} are chosen.`;
    return value === undefined || states.some(({ wanted }) => wanted === value)
      ? undefined
      : `No node proposed ${value}.`;
  },
  goal: ({ alive }) =>
    alive.every(({ wanted, learned }) => wanted === undefined || learned.size > 0),
  label(message) {
    const head = `${message.kind} #${message.number}`;
    if ("value" in message) return `${head} ${message.value}`;
    const accepted = message.kind === "promise" ? message.accepted : undefined;
    return accepted === undefined ? head : `${head}, has #${accepted.number} ${accepted.value}`;
  },
};

/**
 * Returns this node's next proposal number above `seen`. A node uses id, id + n, id + 2n and so on,
 * so numbers are unique.
 */
export function numberAbove(seen: number, { id, all }: Self): number {
  return id + all.length * (Math.floor((seen - id) / all.length) + 1);
}

/** Returns the values of the proposals that a majority has accepted, even if no node knows it. */
export function chosenValues(acceptors: readonly Votes[]): ReadonlySet<string> {
  const chosen = new Set<string>();
  for (const [number, value] of acceptors.flatMap((votes) => Object.entries(votes))) {
    if (chosen.has(value)) continue;
    const count = acceptors.filter((votes) => votes[Number(number)] === value).length;
    if (count > acceptors.length / 2) chosen.add(value);
  }
  return chosen;
}

/** Returns the proposal with the highest number, if any. */
export function highest(proposals: Iterable<Proposal | undefined>): Proposal | undefined {
  return [...proposals].filter((each) => each !== undefined).sort((a, b) => b.number - a.number)[0];
}

/** Paxos phase 1a: asks the acceptors for a promise, using a new proposal number. */
function* prepare(state: State, self: Self): Effects<Message> {
  if (state.wanted === undefined || state.learned.size > 0) return;
  state.number = numberAbove(state.promised, self);
  state.promises.clear();
  state.acceptors.clear();
  yield send(self.all, { kind: "prepare", number: state.number });
  // A random timeout keeps two proposers from interrupting each other forever.
  yield choose(2);
}

/** Paxos phase 2a: asks the acceptors to accept a value. */
function* propose(state: State, self: Self): Effects<Message> {
  const reported = highest(state.promises.values());
  const value =
    self.safe && reported !== undefined
      ? reported.value
      : must(state.wanted, "only a proposer gets promises");
  if (reported !== undefined) yield note(`${self.safe ? "adopts" : "ignores"} ${reported.value}`);
  yield send(self.all, { kind: "accept", number: state.number, value });
}
