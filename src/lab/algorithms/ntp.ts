/**
 * NTP. The nodes are time servers. Under the fault `byzantine`, node 1 is a falseticker.
 *
 * - Four timestamps give the offset θ and the delay δ of one exchange (§8). If the server is right,
 *   the true offset is within θ ± λ. The root distance λ is δ/2, plus the server's own error and drift.
 * - The filter takes the sample with the least delay of a server's last eight (§10).
 * - The selection finds an interval on which a majority agrees, and drops the rest (§11.2.1).
 * - The result is the average of the survivors, weighted by 1/λ (§11.2.3).
 *
 * A server that is wrong by less than the width of the intervals can survive, and is not modelled.
 * Not implemented: jitter, the cluster algorithm and the discipline of the clock's frequency.
 */
import { must } from "../../base/assert.ts";
import { type Algorithm, formatNames } from "../algorithm.ts";
import { type ClockError, DRIFT, driftMs, findExcess, formatMs } from "../clock-error.ts";
import { note, send, setTimer, type Effects, type Self, type View } from "../protocol.ts";

const POLLS_MIN = 3;
const POLL_MS = 25;
const SAMPLES_MAX = 8;
/** The root dispersion: the most that a correct server is wrong. */
const SERVER_ERROR_MS = 1;
/** MAXDIST, scaled down from 1 s: a server with a larger λ is not a candidate. */
const DISTANCE_MAX_MS = 25;
const LIE_MS = 120;

interface Candidate {
  readonly id: number;
  readonly offsetMs: number;
  readonly distanceMs: number;
}

interface State {
  /** At a server: the requests that it has not answered yet. */
  requests: { t1: number; t2: number }[];
  // Client state.
  polls: number;
  samples: Map<number, { t1: number; offsetMs: number; delayMs: number }[]>;
  result: { offsetMs: number; distanceMs: number; atMs: number } | undefined;
}

type Message =
  | { kind: "request"; t1: number }
  | { kind: "reply"; t1: number; t2: number; t3: number };

export const ntp: Algorithm<State, Message> = {
  name: "ntp",
  title: "NTP against a falseticker",
  source: 'Mills et al., "Network Time Protocol Version 4", RFC 5905 (2010)',
  invariant:
    "The client's error is at most the largest root distance λ of the servers that it used, plus its drift since.",
  safeguard: { text: "The client uses only servers whose intervals intersect with a majority." },
  scenario: {
    seed: 107,
    safe: "n1 is wrong by 120 ms. The client keeps the fastest of three samples of each server. Only the intervals of n2 and n3 intersect, so it uses those. (A reply shows t2 and t3. The client notes each server's offset ± λ.)",
    unsafe: "The client averages all three servers, and n1 moves it far beyond its bound.",
  },
  outsiders: ["client"],
  faults: ["byzantine", "loss", "duplicate", "reorder", "partition", "crash", "pause", "drift"],
  clock: ({ id, all }) =>
    id > all.length ? { offsetMs: 200, drift: DRIFT } : { offsetMs: SERVER_ERROR_MS, drift: 0 },
  commands: (all) => [{ node: all.length + 1, name: "synchronize" }],
  init: () => ({ requests: [], polls: 0, samples: new Map(), result: undefined }),

  *step(state, input, self) {
    const { id, all, clockMs } = self;
    if (input.kind === "request") {
      if (state.requests.push({ t1: input.t1, t2: clockMs }) === 1) yield setTimer("reply", 2);
    } else if (id <= all.length) {
      for (const each of state.requests.splice(0))
        yield send(all.length + 1, { kind: "reply", ...each, t3: clockMs });
    } else if (input.kind === "reply") {
      const { t1, t2, t3, from } = input;
      const t4 = clockMs;
      const sample = { t1, offsetMs: (t2 - t1 + (t3 - t4)) / 2, delayMs: t4 - t1 - (t3 - t2) };
      state.samples.set(from, [...(state.samples.get(from) ?? []), sample].slice(-SAMPLES_MAX));
    } else {
      if (state.polls++ >= POLLS_MIN) yield* setClock(state, self);
      if (state.result !== undefined) return;
      yield send(all, { kind: "request", t1: clockMs });
      yield setTimer("poll", POLL_MS);
    }
  },

  violation: (view) => findExcess(ntpErrors(view)),
  goal: ({ states }) => states.at(-1)?.result !== undefined,
  lies: (message) =>
    message.kind === "reply"
      ? [{ ...message, t2: message.t2 + LIE_MS, t3: message.t3 + LIE_MS }]
      : [],
  label: (message) =>
    message.kind === "reply"
      ? `reply ${message.t2.toFixed(1)}, ${message.t3.toFixed(1)}`
      : "request",
};

function* setClock(state: State, { all, majority, clockMs, safe }: Self): Effects<Message> {
  const candidates = [...state.samples]
    .map(([id, samples]): Candidate => {
      const best = samples.reduce((a, b) => (b.delayMs <= a.delayMs ? b : a));
      const distanceMs = best.delayMs / 2 + SERVER_ERROR_MS + driftMs(clockMs - best.t1);
      return { id, offsetMs: best.offsetMs, distanceMs };
    })
    .filter(({ distanceMs }) => distanceMs <= DISTANCE_MAX_MS)
    .sort((a, b) => a.id - b.id);
  const survivors = safe ? select(candidates, all.length) : candidates;
  if (survivors.length < majority) return;
  for (const { id, offsetMs, distanceMs } of candidates)
    yield note(`n${id}: ${offsetMs.toFixed(1)} ± ${formatMs(distanceMs)}`);
  const weight = survivors.reduce((sum, each) => sum + 1 / each.distanceMs, 0);
  const offsetMs =
    survivors.reduce((sum, each) => sum + each.offsetMs / each.distanceMs, 0) / weight;
  const distanceMs = Math.max(...survivors.map((each) => each.distanceMs));
  state.result = { offsetMs, distanceMs, atMs: clockMs };
  yield note(`uses ${formatNames(survivors)}`);
  yield note(`sets ${(clockMs + offsetMs).toFixed(1)} ± ${formatMs(distanceMs)}`);
}

/**
 * Allows for 0, 1, … falsetickers, until the other servers' intervals intersect and their midpoints
 * lie in the intersection. A server that is not a candidate counts as a falseticker.
 */
function select(candidates: readonly Candidate[], servers: number): readonly Candidate[] {
  const intervals = candidates.map(({ offsetMs, distanceMs }) => ({
    low: offsetMs - distanceMs,
    high: offsetMs + distanceMs,
  }));
  for (let needed = servers; needed > servers / 2; needed--) {
    const shared = intervals
      .flatMap(({ low, high }) => [low, high])
      .filter(
        (end) => intervals.filter(({ low, high }) => low <= end && end <= high).length >= needed,
      );
    const [low, high] = [Math.min(...shared), Math.max(...shared)];
    const survivors = candidates.filter(({ offsetMs }) => low <= offsetMs && offsetMs <= high);
    if (survivors.length >= needed) return survivors;
  }
  return [];
}

export function ntpErrors({ states, clocksMs, nowMs }: View<State>): readonly ClockError[] {
  const result = states.at(-1)?.result;
  if (result === undefined) return [];
  const clockMs = must(clocksMs.at(-1), "the client has a clock");
  const errorMs = clockMs + result.offsetMs - nowMs;
  const boundMs = result.distanceMs + driftMs(clockMs - result.atMs);
  return [{ of: "the client", against: "the true time", errorMs, boundMs }];
}
