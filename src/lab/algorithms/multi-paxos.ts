/**
 * Multi-Paxos agrees on a log, with one instance of Paxos per slot. A leader runs phase 1 once for
 * all slots. After that, each command needs only phase 2, which is one round trip.
 *
 * A node that receives a command tries to become the leader. The log stays safe even if two nodes
 * believe that they lead. All state is on disk.
 *
 * Not implemented: catch-up for idle nodes, and deduplication of a command that was chosen for two
 * slots.
 */
import { type Algorithm, findDivergence } from "../algorithm.ts";
import { choose, note, send, setTimer, type Effects, type Self } from "../protocol.ts";
import {
  chosenValues,
  highest,
  numberAbove,
  paxos,
  type Proposal,
  RETRY_MS,
  type Votes,
} from "./paxos.ts";

type Slots = (Proposal | undefined)[];

interface State {
  readonly id: number;
  /** This node's commands that are not yet known to be chosen. */
  wanted: string[];
  // Leader state.
  number: number;
  isLeader: boolean;
  promises: Map<number, Slots>;
  proposed: { readonly value: string; readonly acceptors: Set<number> }[];
  // Acceptor state.
  promised: number;
  accepted: Slots;
  /** Every value that this node has accepted, by slot. Only the invariant reads it. */
  votes: (Votes | undefined)[];
  // Learner state.
  log: (string | undefined)[];
}

type Message =
  | { kind: "prepare"; number: number }
  | { kind: "promise"; number: number; accepted: Slots }
  | { kind: "accept" | "accepted" | "chosen"; number: number; slot: number; value: string };

export const multiPaxos: Algorithm<State, Message> = {
  name: "multi-paxos",
  title: "Multi-Paxos",
  source: 'Lamport, "Paxos Made Simple" (2001), §3',
  invariant: "Only one command is chosen for each position of the log.",
  safeguard: { text: "An acceptor ignores an old leader after its promise to a new one." },
  scenario: {
    seed: 20461,
    safe: "n1 runs phase 1 once and proposes A and B. n3 takes over before B is chosen, so slot 2 gets C. n1 retries B in slot 3. (#1 is a proposal number, [2] a slot.)",
    unsafe:
      "An acceptor breaks its promise and accepts B from the old leader. Both leaders get a majority for slot 2.",
  },
  faults: paxos.faults ?? [],
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: (all) => [
    { node: 1, name: "append", value: "A" },
    { node: 1, name: "append", value: "B", atMs: 30, jitterMs: 40 },
    { node: all.length, name: "append", value: "C", atMs: 10, jitterMs: 50 },
  ],
  init: ({ id }) => ({
    id,
    wanted: [],
    number: 0,
    isLeader: false,
    promises: new Map(),
    proposed: [],
    promised: 0,
    accepted: [],
    votes: [],
    log: [],
  }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        state.wanted.push(input.value);
        if (state.isLeader) {
          yield* propose(state, input.value, self);
          yield setTimer("retry", RETRY_MS);
        } else if (state.wanted.length === 1) yield* prepare(state, self);
        break;
      case "timer":
      case "restart":
        if (state.wanted.length > 0) yield* prepare(state, self);
        break;
      case "choice":
        yield setTimer("retry", RETRY_MS * (1 + input.value));
        break;
      case "prepare":
        if (input.number <= state.promised) break;
        promise(state, input.number);
        yield send(input.from, { kind: "promise", number: input.number, accepted: state.accepted });
        break;
      case "promise":
        if (input.number !== state.promised || state.promises.has(input.from)) break;
        if (state.promises.set(input.from, input.accepted).size === self.majority)
          yield* lead(state, self);
        break;
      case "accept":
        if (self.safe && input.number < state.promised) {
          yield note(`ignores it: promised #${state.promised}`);
          break;
        }
        if (input.number < state.promised) yield note(`breaks promise #${state.promised}`);
        promise(state, input.number);
        state.accepted[input.slot] = { number: input.number, value: input.value };
        (state.votes[input.slot] ??= {})[input.number] = input.value;
        yield send(input.from, { ...input, kind: "accepted" });
        break;
      case "accepted": {
        const acceptors = state.proposed[input.slot]?.acceptors;
        if (input.number !== state.number || acceptors === undefined || acceptors.has(input.from))
          break;
        if (acceptors.add(input.from).size === self.majority)
          yield send(self.all, { ...input, kind: "chosen" });
        break;
      }
      case "chosen":
        state.log[input.slot] = input.value;
        state.wanted = state.wanted.filter((value) => value !== input.value);
        if (input.from === self.id) yield note(`log[${input.slot + 1}] is ${input.value}`);
    }
  },

  violation({ states }) {
    const slots = Math.max(...states.map(({ votes }) => votes.length));
    for (let slot = 0; slot < slots; slot++) {
      const [value, other] = chosenValues(states.map(({ votes }) => votes[slot] ?? {}));
      if (other !== undefined) return `Both ${value} and ${other} are chosen for slot ${slot + 1}.`;
    }
    return findDivergence(states);
  },
  goal: ({ alive }) => alive.every(({ wanted }) => wanted.length === 0),
  holds: ({ isLeader }) => isLeader,
  label(message) {
    const head = `${message.kind} #${message.number}`;
    if ("slot" in message) return `${head} [${message.slot + 1}]=${message.value}`;
    if (message.kind === "prepare" || message.accepted.length === 0) return head;
    return `${head}, has ${Array.from(message.accepted, (each) => each?.value ?? "_").join(" ")}`;
  },
};

function* prepare(state: State, self: Self): Effects<Message> {
  state.number = numberAbove(state.promised, self);
  state.promises.clear();
  state.proposed = [];
  yield send(self.all, { kind: "prepare", number: state.number });
  yield choose(2);
}

function promise(state: State, number: number): void {
  if (number <= state.promised) return;
  state.promised = number;
  state.isLeader = false;
}

/**
 * Proposes the values of earlier leaders again, fills gaps with no-ops, and then proposes this
 * node's commands.
 */
function* lead(state: State, self: Self): Effects<Message> {
  state.isLeader = true;
  yield note(`leads with #${state.number}`);
  const reports = [...state.promises.values()];
  const length = Math.max(...reports.map((slots) => slots.length));
  const begun = Array.from(
    { length },
    (_, slot) => highest(reports.map((slots) => slots[slot]))?.value ?? "no-op",
  );
  for (const value of [...begun, ...state.wanted.filter((each) => !begun.includes(each))])
    yield* propose(state, value, self);
}

/** Begins phase 2 for the next slot, unless its value is known to be chosen. */
function* propose(state: State, value: string, { all }: Self): Effects<Message> {
  const slot = state.proposed.push({ value, acceptors: new Set() }) - 1;
  if (state.log[slot] === undefined)
    yield send(all, { kind: "accept", number: state.number, slot, value });
}
