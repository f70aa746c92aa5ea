/**
 * The Berkeley algorithm makes clocks agree when none knows the true time. Node 1 is the master.
 *
 * The master measures how far each clock is from its own, and repeats a slow measurement. It averages
 * the largest set of clocks that are close to each other. Then it sends each node a correction. A
 * correction, unlike a time, does not suffer from the delay of its message.
 *
 * A measurement is wrong by at most ε, half the longest round trip less the shortest delay. So two
 * clocks differ by at most 2ε + 2ρT, where ρ is the drift and T the time since the round began.
 *
 * The clock of the last node is faulty. Not implemented: further rounds, the election of a master,
 * and the gradual correction that keeps a clock from going back.
 */
import { must } from "../../base/assert.ts";
import type { Algorithm } from "../algorithm.ts";
import { DELAY_MIN_MS, DRIFT, findExcess, formatMs, type ClockError } from "../clock-error.ts";
import { note, send, type Effects, type Self, type View } from "../protocol.ts";

const ROUND_TRIP_MAX_MS = 21;
const EPSILON_MS = ROUND_TRIP_MAX_MS / 2 - DELAY_MIN_MS * (1 - DRIFT);
/** A good clock starts at most this far from the true time. */
const OFFSET_MS = 20;
/** Two good clocks are never measured further apart than this. */
const SPREAD_MS = 2 * (OFFSET_MS + EPSILON_MS) + 5;
/** The faulty clock has jumped ahead by this much. */
const JUMP_MS = 400;

interface State {
  readonly id: number;
  readonly jumpMs: number;
  correctionMs: number | undefined;
  /** At the master: how far each node's clock is ahead of the master's. */
  aheadMs: Map<number, number>;
}

type Message =
  | { kind: "poll"; sentMs: number }
  | { kind: "time"; sentMs: number; timeMs: number }
  | { kind: "adjust"; byMs: number };

export const berkeley: Algorithm<State, Message> = {
  name: "berkeley",
  title: "Berkeley clock synchronization",
  source:
    'Gusella and Zatti, "The Accuracy of the Clock Synchronization Achieved by TEMPO in Berkeley UNIX 4.3BSD" (1989)',
  invariant:
    "Corrected clocks are within 2ε + 2ρT of each other. They are no further from the true time than a good clock may start, plus 2ε and drift.",
  safeguard: { text: "The average leaves out a clock that is far from the others." },
  scenario: {
    seed: 3,
    safe: "The clock of n4 is about 400 ms ahead. The master n1 averages the other three, and corrects all four.",
    unsafe:
      "The faulty clock counts too. It moves the good clocks about 100 ms from the true time.",
  },
  nodes: 4,
  faults: ["duplicate", "reorder", "pause", "drift"],
  clock: () => ({ offsetMs: OFFSET_MS, drift: DRIFT }),
  commands: () => [{ node: 1, name: "synchronize" }],
  init: ({ id, all }) => ({
    id,
    jumpMs: id === all.length ? JUMP_MS : 0,
    correctionMs: undefined,
    aheadMs: new Map(),
  }),

  *step(state, input, self) {
    const clockMs = self.clockMs + state.jumpMs;
    switch (input.kind) {
      case "command":
        if (state.aheadMs.size === 0) yield send(self.all, { kind: "poll", sentMs: clockMs });
        break;
      case "poll":
        yield send(input.from, { kind: "time", sentMs: input.sentMs, timeMs: clockMs });
        break;
      case "time":
        if (state.aheadMs.has(input.from)) break;
        if (clockMs - input.sentMs > ROUND_TRIP_MAX_MS) {
          yield note("too slow: polls again");
          yield send(input.from, { kind: "poll", sentMs: clockMs });
          break;
        }
        state.aheadMs.set(input.from, input.timeMs - (input.sentMs + clockMs) / 2);
        if (state.aheadMs.size === self.all.length) yield* correct(state, self);
        break;
      case "adjust":
        state.correctionMs = input.byMs;
        yield note(`sets ${formatMs(clockMs + input.byMs)}`);
        break;
      default:
    }
  },

  violation: (view) => findExcess(berkeleyErrors(view)),
  goal: ({ alive }) => alive.every(({ correctionMs }) => correctionMs !== undefined),
  label(message) {
    if (message.kind === "poll") return "poll";
    return `${message.kind} ${(message.kind === "time" ? message.timeMs : message.byMs).toFixed(1)}`;
  },
};

function* correct({ aheadMs }: State, { safe }: Self): Effects<Message> {
  const all = [...aheadMs.values()];
  const largest = all
    .map((lowest) => all.filter((each) => each >= lowest && each <= lowest + SPREAD_MS))
    .reduce((best, each) => (each.length > best.length ? each : best));
  const chosen = safe ? largest : all;
  const averageMs = chosen.reduce((sum, each) => sum + each) / chosen.length;
  yield note(`averages ${chosen.length} of ${all.length} clocks`);
  for (const [id, each] of aheadMs) yield send(id, { kind: "adjust", byMs: averageMs - each });
}

export function berkeleyErrors({ states, clocksMs, nowMs }: View<State>): readonly ClockError[] {
  const errors = states.flatMap(({ id, jumpMs, correctionMs }): ClockError | [] => {
    if (correctionMs === undefined) return [];
    return {
      of: `n${id}`,
      against: "the true time",
      errorMs: must(clocksMs[id - 1], "each node has a clock") + jumpMs + correctionMs - nowMs,
      boundMs: OFFSET_MS + 2 * EPSILON_MS + 3 * DRIFT * nowMs,
    };
  });
  const [slowest, ...others] = errors.toSorted((a, b) => a.errorMs - b.errorMs);
  const fastest = others.at(-1);
  if (slowest === undefined || fastest === undefined) return errors;
  const errorMs = fastest.errorMs - slowest.errorMs;
  const boundMs = 2 * EPSILON_MS + 2 * DRIFT * nowMs;
  return [...errors, { of: fastest.of, against: "another clock", errorMs, boundMs }];
}
