/**
 * The simplest failure detector. Each node sends a heartbeat to every other at a fixed interval, and
 * suspects a node that stays silent for longer than a timeout.
 *
 * It is never wrong if messages have a known maximum delay. Its load grows with the square of the
 * number of nodes. Here each node says which heartbeat is its last, so that a run ends.
 */
import type { Algorithm } from "../algorithm.ts";
import { clearTimer, note, send, setTimer, type Effects, type Self } from "../protocol.ts";

const BEATS = 3;
const INTERVAL_MS = 20;
/** The interval plus the longest round trip under synchronous timing. */
const TIMEOUT_MS = 40;

interface State {
  readonly id: number;
  sent: number;
  /** The nodes whose last heartbeat has arrived. */
  ended: number[];
  suspects: number[];
}

type Message = { kind: "heartbeat"; isLast: boolean };

export const heartbeats: Algorithm<State, Message> = {
  name: "heartbeats",
  title: "Heartbeats with a fixed timeout",
  source:
    'Chandra and Toueg, "Unreliable Failure Detectors for Reliable Distributed Systems" (1996)',
  invariant: "No node suspects a node that is running.",
  safeguard: { text: "Every message arrives before the timeout.", timing: "asynchronous" },
  scenario: {
    seed: 15,
    safe: "n3 crashes. n1 and n2 keep hearing from each other, and both suspect n3.",
    unsafe: "The heartbeats of n2 take longer than the timeout. n1 cannot tell that from a crash.",
  },
  timing: "synchronous",
  faults: ["crash"],
  bounds: { timersMax: 8, faultsMax: 1 },
  commands: (all) => all.map((node) => ({ node, name: "start" })),
  init: ({ id }) => ({ id, sent: 0, ended: [], suspects: [] }),

  *step(state, input, self) {
    if (state.sent === 0) {
      for (const id of self.others) yield setTimer(`n${id} is silent`, TIMEOUT_MS);
      yield* beat(state, self);
    }
    if (input.kind === "heartbeat") {
      const timer = `n${input.from} is silent`;
      if (input.isLast) state.ended.push(input.from);
      yield input.isLast ? clearTimer(timer) : setTimer(timer, TIMEOUT_MS);
    } else if (input.kind === "timer" && input.name === "beat") {
      yield* beat(state, self);
    } else if (input.kind === "timer") {
      const id = Number.parseInt(input.name.slice(1));
      state.suspects.push(id);
      yield note(`suspects n${id}`);
    }
  },

  violation({ alive }) {
    for (const { id, suspects } of alive) {
      const wrong = alive.find((other) => suspects.includes(other.id));
      if (wrong !== undefined) return `n${id} suspects n${wrong.id}, which is running.`;
    }
    return undefined;
  },
  goal: ({ alive, states }) =>
    alive.every(({ ended, suspects }) => ended.length + suspects.length === states.length - 1),
  label: ({ isLast }) => (isLast ? "last heartbeat" : "heartbeat"),
};

function* beat(state: State, self: Self): Effects<Message> {
  const isLast = ++state.sent === BEATS;
  yield send(self.others, { kind: "heartbeat", isLast });
  if (!isLast) yield setTimer("beat", INTERVAL_MS);
}
