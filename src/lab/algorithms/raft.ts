/**
 * Adapts the Raft state machine of the Quorate server to the lab. This file only translates inputs
 * and effects. Disk writes complete immediately, and a restart rebuilds the machine from the
 * written state.
 *
 * A client sends its write to every node, and the leader appends it.
 */
import type { Durable } from "../../store/raft/core.ts";
import type { Write } from "../../store/raft/inputs.ts";
import type { Message } from "../../store/raft/messages.ts";
import { type Raft, startRaft } from "../../store/raft/raft.ts";
import { RULES } from "../../store/raft/rules.ts";
import { type Algorithm, findDivergence, formatNames } from "../algorithm.ts";
import { choose, note, send, setTimer, type Effects, type Self } from "../protocol.ts";

const TICK_MS = 25;

type Disk = Pick<Durable, "hardState" | "entries">;
const EMPTY_DISK: Disk = { hardState: { term: 0, vote: 0 }, entries: [] };

interface State {
  readonly id: number;
  machine: Raft;
  /** What the machine has asked to write. */
  disk: Disk;
  /** The terms in which this node led. */
  led: number[];
  /** The number of writes that the client asked for. */
  wanted: number;
  /** The applied entries. */
  log: string[];
}

export const raft: Algorithm<State, Message> = {
  name: "raft",
  title: "Raft, as the Quorate server runs it",
  source: 'Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014)',
  invariant: "A term has at most one leader, and all nodes apply the same entries.",
  safeguard: { text: "A node votes for one candidate in each term." },
  scenario: {
    seed: 948,
    safe: "n1 and n3 campaign in term 1. n2 votes for n3 and refuses n1. n3 leads and replicates an empty entry and the write.",
    unsafe: "n2 votes for both candidates, so each has a majority.",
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
  endless: true,
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: (all) => [
    ...all.map((node) => ({ node, name: "write" })),
    ...[1, all.length].map((node) => ({ node, name: "campaign", jitterMs: 10 })),
  ],
  init: (self) => ({
    id: self.id,
    machine: start(self, EMPTY_DISK),
    disk: EMPTY_DISK,
    led: [],
    wanted: 0,
    log: [],
  }),

  *step(state, input, self) {
    const { machine } = state;
    switch (input.kind) {
      case "command":
        if (input.name === "campaign") machine.step({ kind: "campaign" });
        else if (++state.wanted === 1) yield setTimer("tick", TICK_MS);
        break;
      case "timer":
        machine.step({ kind: "tick", count: 1 });
        yield choose(2);
        break;
      case "choice":
        yield setTimer("tick", TICK_MS * (1 + input.value));
        break;
      case "restart":
        state.machine = start(self, state.disk);
        yield setTimer("tick", TICK_MS);
        break;
      default:
        machine.step({ kind: "message", message: input });
    }
    appendWrites(state);
    yield* drain(state);
    state.machine.invariants();
  },

  violation({ states }) {
    for (const term of states.flatMap(({ led }) => led)) {
      const leaders = states.filter(({ led }) => led.includes(term));
      if (leaders.length > 1) return `${formatNames(leaders)} both lead term ${term}.`;
    }
    return findDivergence(states);
  },
  goal: ({ alive }) =>
    alive.every(
      ({ log, wanted }) => log.filter((entry) => entry.startsWith("write")).length >= wanted,
    ),
  holds: ({ machine }) => machine.role === "leader",
  label(message) {
    if ("granted" in message) return `${message.kind} ${message.granted ? "yes" : "no"}`;
    if (message.kind === "append" && message.entries.length > 0)
      return `append [${message.entries.map(({ index }) => index).join()}]`;
    if ("commit" in message) return `${message.kind} commit=${message.commit}`;
    return "index" in message
      ? `${message.kind} [${message.index}]`
      : `${message.kind} term=${message.term}`;
  },
};

function start({ id, all, safe }: Self, disk: Disk): Raft {
  const snapshot = {
    index: 0,
    term: 0,
    source: 0,
    config: { voters: all, learners: [] },
  };
  // `random` can be constant here. The lab's ticks have random lengths, so election timeouts
  // already differ between nodes.
  const options = { id, electionTicks: 4, random: () => 0 };
  return startRaft(
    options,
    { ...disk, snapshot },
    safe ? RULES : { ...RULES, freeToVote: () => true },
  );
}

function entriesOf({ log }: Raft): Durable["entries"] {
  return log.slice(log.first, log.last, Infinity);
}

function appendWrites({ machine, wanted }: State): void {
  if (machine.role !== "leader") return;
  const present = entriesOf(machine).filter(({ kind }) => kind === "data").length;
  for (let write = present + 1; write <= wanted; write++)
    machine.step({ kind: "propose", data: Uint8Array.of(write) });
}

function applyWrite(disk: Disk, { hardState = disk.hardState, entries }: Write): Disk {
  const kept = disk.entries.filter(({ index }) => index < (entries[0]?.index ?? Infinity));
  return { hardState, entries: [...kept, ...entries] };
}

/** Processes the output of the Raft machine until none is left. */
function* drain(state: State): Effects<Message> {
  const { machine, led, log } = state;
  for (;;) {
    const { roleState, messages, write, apply } = machine.ready();
    if (roleState?.role === "leader") {
      led.push(roleState.term);
      yield note(`leads term ${roleState.term}`);
    }
    for (const message of messages) yield send(message.to, message);
    if (write !== undefined) {
      state.disk = applyWrite(state.disk, write);
      machine.step({ kind: "written", ticket: write.ticket });
    }
    for (const { index, term, kind, data } of apply) {
      log[index - 1] = `${kind === "data" ? `write ${data.join()}` : kind} of term ${term}`;
      if (kind === "data") yield note(`applies write ${data.join()}`);
      machine.step({ kind: "applied", index });
    }
    if (write === undefined && apply.length === 0) return;
  }
}
