/**
 * TrueTime with commit wait. A node knows an interval that contains the true time. Half its width is
 * ε, which comes from the round trip to the time master and grows with drift (§3).
 *
 * A node stamps a commit with the latest possible time. It reports the commit only when that time has
 * certainly passed, about 2ε later. So a transaction that starts afterwards gets a higher timestamp,
 * on any node, without a message between the two nodes (§4.1.2).
 *
 * Spanner reports an ε of 1 to 7 ms. The lab's network is slower. Not implemented: several masters,
 * repeated polls, locks and replication. `intervalClock` is the same rule for real programs.
 */
import { must } from "../../base/assert.ts";
import type { Algorithm } from "../algorithm.ts";
import { type ClockError, DRIFT, findExcess, formatMs } from "../clock-error.ts";
import {
  note,
  send,
  setTimer,
  type Effects,
  type Input,
  type Self,
  type View,
} from "../protocol.ts";

interface Reading {
  readonly timeMs: number;
  readonly sentMs: number;
  readonly receivedMs: number;
}

interface State {
  readonly id: number;
  reading: Reading | undefined;
  /** The write that this node has not reported yet. */
  write: { timestampMs: number | undefined } | undefined;
  // Client state. The client starts a transaction only after the one before has committed.
  wanted: number;
  timestampsMs: number[];
}

type Message =
  | { kind: "ask"; sentMs: number }
  | { kind: "time"; sentMs: number; timeMs: number }
  | { kind: "write" }
  | { kind: "committed"; timestampMs: number };

export const truetime: Algorithm<State, Message> = {
  name: "truetime",
  title: "TrueTime with commit wait",
  source: 'Corbett et al., "Spanner: Google\'s Globally-Distributed Database" (2012)',
  invariant:
    "Each node's interval contains the true time. A transaction that starts after another has committed gets a higher timestamp.",
  safeguard: { text: "A node reports a commit only when its timestamp is certainly in the past." },
  scenario: {
    seed: 31,
    safe: "n1 had a slow exchange with the time master, so its interval is wide. It waits until its timestamp has passed. The next write, at n2, gets a higher one.",
    unsafe:
      "n1 reports a timestamp that is still in the future. The next write gets a lower one, so a snapshot could contain the second write without the first.",
  },
  nodes: 2,
  outsiders: ["master", "client"],
  faults: ["reorder", "pause", "drift"],
  clock: ({ id, all }) =>
    id > all.length ? { offsetMs: 0, drift: 0 } : { offsetMs: 200, drift: DRIFT },
  commands: (all) => [
    ...all.map((node) => ({ node, name: "start" })),
    ...[20, 21].map((atMs) => ({ node: all.length + 2, name: "write", atMs })),
  ],
  init: ({ id }) => ({ id, reading: undefined, write: undefined, wanted: 0, timestampsMs: [] }),

  *step(state, input, self) {
    if (self.id <= self.all.length) yield* node(state, input, self);
    else if (input.kind === "ask")
      yield send(input.from, { kind: "time", sentMs: input.sentMs, timeMs: self.clockMs });
    else yield* client(state, input, self);
  },

  violation(view) {
    const [earlier = 0, later = Infinity] = view.states.at(-1)?.timestampsMs.slice(-2) ?? [];
    if (later > earlier) return findExcess(truetimeErrors(view));
    return `A write has the timestamp ${formatMs(earlier)}. The next began after its commit, and has the timestamp ${formatMs(later)}.`;
  },
  goal: ({ states }) => states.every(({ wanted, timestampsMs }) => timestampsMs.length === wanted),
  label(message) {
    if (message.kind === "time") return `time ${message.timeMs}`;
    return message.kind === "committed"
      ? `committed @${message.timestampMs.toFixed(1)}`
      : message.kind;
  },
};

function* node(
  state: State,
  input: Input<Message>,
  { all, clockMs, safe }: Self,
): Effects<Message> {
  if (input.kind === "command") yield send(all.length + 1, { kind: "ask", sentMs: clockMs });
  if (input.kind === "time")
    state.reading = { timeMs: input.timeMs, sentMs: input.sentMs, receivedMs: clockMs };
  if (input.kind === "write") state.write = { timestampMs: undefined };
  if (state.write === undefined || state.reading === undefined) return;

  const { earliestMs, latestMs } = now(state.reading, clockMs);
  if (state.write.timestampMs === undefined)
    yield note(`now is [${earliestMs.toFixed(1)}, ${latestMs.toFixed(1)}]`);
  const timestampMs = (state.write.timestampMs ??= latestMs);
  if (safe && earliestMs <= timestampMs) {
    yield setTimer("commit wait", Math.floor((timestampMs - earliestMs) * (1 + DRIFT)) + 1);
    return;
  }
  state.write = undefined;
  yield send(all.length + 2, { kind: "committed", timestampMs });
}

/** Sends each write to the next node. */
function* client(state: State, input: Input<Message>, { all }: Self): Effects<Message> {
  const wasIdle = state.wanted === state.timestampsMs.length;
  if (input.kind === "committed") state.timestampsMs.push(input.timestampMs);
  else state.wanted++;
  const done = state.timestampsMs.length;
  if (done < state.wanted && (wasIdle || input.kind === "committed"))
    yield send((done % all.length) + 1, { kind: "write" });
}

/** `TT.now()`. The master read its clock between the request and the reply. */
function now(
  { timeMs, sentMs, receivedMs }: Reading,
  clockMs: number,
): { earliestMs: number; latestMs: number } {
  return {
    earliestMs: timeMs + (clockMs - receivedMs) / (1 + DRIFT),
    latestMs: timeMs + (clockMs - sentMs) / (1 - DRIFT),
  };
}

export function truetimeErrors({ states, clocksMs, nowMs }: View<State>): readonly ClockError[] {
  return states.flatMap(({ id, reading }) => {
    if (reading === undefined) return [];
    const { earliestMs, latestMs } = now(reading, must(clocksMs[id - 1], "each node has a clock"));
    const errorMs = (earliestMs + latestMs) / 2 - nowMs;
    return {
      of: `n${id}`,
      against: "the true time",
      errorMs,
      boundMs: (latestMs - earliestMs) / 2,
    };
  });
}
