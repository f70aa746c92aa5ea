/**
 * Adapts `PhiAccrual` to the lab. n1 monitors the other nodes, whose heartbeats come later and later,
 * as from a process under growing load. The detector learns this, and a fixed timeout does not.
 *
 * Each node says which heartbeat is its last, so that a run ends. A sudden long delay would fool this
 * detector too, so the timing is synchronous.
 */
import { PhiAccrual } from "../../structures/membership/phi-accrual.ts";
import type { Algorithm } from "../algorithm.ts";
import { note, send, setTimer, type Effects, type Self } from "../protocol.ts";

const MONITOR = 1;
/** The pause after each heartbeat but the last. */
const PAUSES_MS = [20, 30, 30, 40, 40, 50, 60];
/** `explore` cannot search a protocol with clocks, so the monitor counts ticks. */
const TICK_MS = 5;
/** Before the detector has learned anything, these give a timeout of 55 ms. */
const OPTIONS = { threshold: 5, intervalMs: 20, acceptablePauseMs: 0, minDeviationMs: 8 };

interface State {
  readonly id: number;
  sent: number;
  nowMs: number;
  /** The nodes that have sent a heartbeat, and are neither ended nor suspected. */
  watched: Map<number, PhiAccrual>;
  ended: number[];
  suspects: number[];
}

type Message = { kind: "heartbeat"; isLast: boolean };

export const phiAccrual: Algorithm<State, Message> = {
  name: "phi-accrual",
  title: "The phi accrual failure detector",
  source: 'Hayashibara, Défago, Yared and Katayama, "The φ Accrual Failure Detector" (2004)',
  invariant: "The monitor suspects no node that is running.",
  safeguard: { text: "The timeout follows the measured intervals between heartbeats." },
  scenario: {
    seed: 3,
    safe: "The heartbeats of n2 slow down from every 20 ms to every 60 ms. n1 learns this, and waits longer each time.",
    unsafe: "n1 keeps the timeout that suited the first heartbeats, and suspects n2.",
  },
  nodes: 2,
  timing: "synchronous",
  faults: ["crash"],
  bounds: { timersMax: 60, faultsMax: 1 },
  commands: (all) => all.slice(1).map((node) => ({ node, name: "start" })),
  init: ({ id }) => ({ id, sent: 0, nowMs: 0, watched: new Map(), ended: [], suspects: [] }),

  *step(state, input, self) {
    if (input.kind === "heartbeat") yield* receive(state, input.from, input.isLast, self);
    else if (self.id === MONITOR) yield* tick(state);
    else if (input.kind === "timer" || state.sent === 0) yield* beat(state);
  },

  violation({ states: [monitor], alive }) {
    const wrong = alive.find(({ id }) => monitor?.suspects.includes(id));
    return wrong && `n${MONITOR} suspects n${wrong.id}, which is running.`;
  },
  goal: ({ alive: [first, ...others] }) =>
    first?.id !== MONITOR ||
    (first.watched.size === 0 && others.every(({ id }) => first.ended.includes(id))),
  label: ({ isLast }) => (isLast ? "last heartbeat" : "heartbeat"),
};

function* beat(state: State): Effects<Message> {
  const pauseMs = PAUSES_MS[state.sent++];
  yield send(MONITOR, { kind: "heartbeat", isLast: pauseMs === undefined });
  if (pauseMs !== undefined) yield setTimer("beat", pauseMs);
}

function* receive(state: State, from: number, isLast: boolean, self: Self): Effects<Message> {
  if (state.watched.size === 0) yield setTimer("tick", TICK_MS);
  const known = self.safe ? state.watched.get(from) : undefined;
  const detector = known ?? new PhiAccrual(OPTIONS);
  detector.heartbeat(state.nowMs);
  state.watched.set(from, detector);
  if (!isLast) return;
  state.watched.delete(from);
  state.ended.push(from);
}

function* tick(state: State): Effects<Message> {
  state.nowMs += TICK_MS;
  for (const [id, detector] of state.watched) {
    if (detector.isAvailable(state.nowMs)) continue;
    state.watched.delete(id);
    state.suspects.push(id);
    yield note(`suspects n${id}: phi is ${detector.phi(state.nowMs).toFixed(1)}`);
  }
  if (state.watched.size > 0) yield setTimer("tick", TICK_MS);
}
