/**
 * Adapts the SWIM state machine of `quorate/mesh` to the lab. This file only translates inputs and
 * effects. The nodes know each other from the start.
 *
 * `explore` cannot search a protocol with clocks, so a node's time advances by half a probe interval
 * at each tick. The invariant holds because the faults end before a suspicion does. After a longer
 * partition, each side would declare the other dead.
 */
import type { Packet } from "../../mesh/swim/messages.ts";
import { RULES } from "../../mesh/swim/rules.ts";
import { Swim } from "../../mesh/swim/swim.ts";
import type { Algorithm } from "../algorithm.ts";
import { note, send, setTimer, type Effects, type Self } from "../protocol.ts";

const PROBE_MS = 200;
const TICK_MS = PROBE_MS / 2;
/** A run lasts until each node has received this many acks. */
const ACKS = 3;

interface State {
  readonly id: number;
  readonly machine: Swim;
  nowMs: number;
  isStarted: boolean;
  acks: number;
}

type Message = { kind: Packet["message"]["kind"]; packet: Packet; isReliable: boolean };

export const swim: Algorithm<State, Message> = {
  name: "swim",
  title: "SWIM with Lifeguard, as the Quorate mesh runs it",
  source:
    'Das, Gupta and Motivala, "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol" (2002)',
  invariant: "After a short fault, no running node is declared dead.",
  safeguard: { text: "A node that fails a probe is first a suspect, and has time to refute that." },
  scenario: {
    seed: 319,
    safe: "The ack of n3 is late, so n1 suspects n3. n3 hears that, and refutes it with a higher incarnation.",
    unsafe: "n1 declares n3 dead after one failed probe. The ack arrives just after that.",
  },
  faults: ["loss", "duplicate", "reorder", "partition", "crash", "pause", "omission", "drift"],
  faultsMs: 2 * PROBE_MS,
  endless: true,
  bounds: { timersMax: 2, faultsMax: 1 },
  commands: (all) => all.map((node) => ({ node, name: "start" })),
  init: start,

  *step(state, input) {
    const { machine } = state;
    if (input.kind === "timer" || (input.kind === "command" && !state.isStarted)) {
      advance(state, state.isStarted ? TICK_MS : 1);
      state.isStarted = true;
      yield setTimer("tick", TICK_MS);
    } else if ("packet" in input) {
      if (input.kind === "ack") state.acks++;
      machine.receive(state.nowMs, input.packet, input.isReliable);
    }
    yield* drain(machine);
  },

  violation({ alive }) {
    for (const { id, machine } of alive) {
      const wrong = alive.find((other) => machine.report(`n${other.id}`)?.state === "dead");
      if (wrong !== undefined) return `n${id} declares n${wrong.id} dead, which is running.`;
    }
    return undefined;
  },
  goal: ({ alive }) =>
    alive.every(({ acks, machine }) => {
      const members = machine.members();
      const isSettled = members.every(({ state }) => state === "alive");
      return acks >= ACKS && isSettled && members.length === alive.length;
    }),
  label({ packet: { message, reports } }) {
    const verb = message.kind === "ping-req" ? `ping-req ${message.name}` : message.kind;
    return [verb, ...new Set(reports.map(({ name, state }) => `${name} ${state}`))].join(", ");
  },
};

function start({ id, all, safe }: Self): State {
  const create = (each: number): Swim => {
    const identity = { name: `n${each}`, startId: `${each}`, address: `${each}`, startedAtMs: 0 };
    // With this `random`, the first probe is due 1 ms before the end of the first interval.
    const random = (bound: number): number => bound - 1;
    const options = { ...identity, tags: {}, probeIntervalMs: PROBE_MS, random };
    return new Swim(options, 0, { ...RULES, suspectsFirst: safe });
  };
  const state = { id, machine: create(id), nowMs: 0, isStarted: false, acks: 0 };
  // Each node gets the others in another order, so that they do not all probe the same one.
  for (const other of [...all.slice(id), ...all.slice(0, id - 1)].toReversed()) {
    const { me } = create(other);
    const message = { kind: "sync", wantsReply: false } as const;
    state.machine.receive(0, { from: me, message, reports: [me] }, true);
  }
  // Let the gossip about these joins pass. The first probe follows 1 ms later.
  advance(state, PROBE_MS - 2);
  state.machine.ready();
  return state;
}

function advance(state: State, byMs: number): void {
  const { machine } = state;
  state.nowMs += byMs;
  while (machine.nextTickMs <= state.nowMs) machine.tick(machine.nextTickMs);
}

function* drain(machine: Swim): Effects<Message> {
  const { changes, sends } = machine.ready();
  for (const { name, state } of changes) yield note(`${name} is ${state}`);
  for (const { to, packet, isReliable } of sends)
    yield send(Number(to), { kind: packet.message.kind, packet, isReliable });
}
