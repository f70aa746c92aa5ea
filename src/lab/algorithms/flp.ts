/**
 * FLP: no deterministic consensus protocol that tolerates one crash decides in every asynchronous run.
 * This file shows one such run of one protocol. The theorem says that every protocol has one.
 *
 * The protocol is Bracha and Toueg's. It uses no timers and no random choices, and tolerates k < n/2
 * crashes. In each round, a node sends its value and waits for n − k votes. It cannot wait for more,
 * because the others may have crashed. It adopts the most frequent value, with that count as its
 * weight. A vote with a weight above n/2 is a witness, and overrules the count. More than k witnesses
 * decide.
 *
 * The adversary only orders the messages. It loses none, delivers each within 9 ms and crashes no
 * node. Its order needs at least four nodes.
 */
import type { Algorithm } from "../algorithm.ts";
import { note, send, type Effects, type Self } from "../protocol.ts";

export const ROUND_MS = 7;

/**
 * Odd nodes start with 1, and even nodes with 0. Each hears one opponent first, and then its own side.
 * So it keeps its value, and its weight stays too low for a witness. Each round repeats the last.
 */
export function adversaryDelayMs(from: number, to: number): number {
  if (from % 2 === to % 2) return ROUND_MS;
  return from <= 2 ? ROUND_MS - 2 : ROUND_MS + 2;
}

type Vote = { kind: "vote"; round: number; value: number; weight: number };

interface State {
  readonly id: number;
  /** 0 until the node has started. */
  round: number;
  /** The votes of this round and of later ones, in the order of arrival. */
  votes: Vote[];
  decision: number | undefined;
}

export const flp: Algorithm<State, Vote> = {
  name: "flp",
  title: "FLP: a scheduler that prevents a decision",
  source:
    'Fischer, Lynch and Paterson, "Impossibility of Distributed Consensus with One Faulty Process" (1985); Bracha and Toueg, "Asynchronous Consensus and Broadcast Protocols" (1985)',
  invariant: "No two nodes decide differently.",
  safeguard: {
    text: "Chance orders the messages, not an adversary.",
    scheduler: { delayMs: adversaryDelayMs, untilMs: 2 * ROUND_MS + 2 },
  },
  scenario: {
    seed: 1,
    safe: "Two nodes start with 1, and two with 0. Random delays soon give one value the lead, and all decide. (r1 is a round, ×2 a weight.)",
    unsafe:
      "Each node hears one opponent and its ally first, and keeps its value. The last vote arrives too late to count. Round 3 begins as round 2 did, so this can go on forever. No node crashes and no message is lost.",
  },
  nodes: 4,
  faults: ["crash", "reorder", "pause"],
  commands: (all) => all.map((node) => ({ node, name: "start" })),
  init: ({ id }) => ({ id, round: 0, votes: [], decision: undefined }),

  *step(state, input, self) {
    if (state.decision !== undefined) return;
    if (input.kind === "command" && state.round === 0)
      yield send(self.all, { kind: "vote", round: ++state.round, value: self.id % 2, weight: 1 });
    if (input.kind !== "vote" || input.round < state.round) return;
    state.votes.push(input);
    yield* endRound(state, self);
  },

  violation({ states }) {
    const [zero, one] = [0, 1].map((value) => states.find(({ decision }) => decision === value));
    return zero && one && `n${zero.id} decided 0, and n${one.id} decided 1.`;
  },
  goal: ({ alive }) => alive.every(({ decision }) => decision !== undefined),
  label: ({ round, value, weight }) => `vote r${round}: ${value} ×${weight}`,
};

function* endRound(state: State, { all, others, majority }: Self): Effects<Vote> {
  const votes = state.votes.filter(({ round }) => round === state.round).slice(0, majority);
  if (votes.length < majority) return;
  const witnesses = votes.filter(({ weight }) => weight > all.length / 2);
  const count = (value: number): number => votes.filter((vote) => vote.value === value).length;
  const value = witnesses[0]?.value ?? (count(0) > count(1) ? 0 : 1);
  const round = ++state.round;
  state.votes = state.votes.filter((vote) => vote.round >= round);
  if (witnesses.length <= all.length - majority) {
    yield note(`holds ${value} ×${count(value)}`);
    yield send(all, { kind: "vote", round, value, weight: count(value) });
    return;
  }
  state.decision = value;
  yield note(`decides ${value}`);
  // The others decide within two rounds. The node votes in both now, and then stops.
  for (const later of [round, round + 1])
    yield send(others, { kind: "vote", round: later, value, weight: majority });
}
