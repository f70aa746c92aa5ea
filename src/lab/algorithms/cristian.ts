/**
 * Cristian's algorithm. A node asks a server for the time T, and measures the round trip 2D.
 *
 * The reply took at least `min` and at most 2D − min. The node assumes the middle, so it is wrong by
 * at most D(1 + 2ρ) − min, where ρ is the drift. To get a chosen precision, it discards a reply whose
 * round trip exceeds 2U, and asks again. The precision is certain. Only success is a matter of chance.
 *
 * Not implemented: the paper spreads a correction over time, so that a clock never goes back.
 */
import { must } from "../../base/assert.ts";
import type { Algorithm } from "../algorithm.ts";
import {
  DELAY_MIN_MS,
  DRIFT,
  driftMs,
  findExcess,
  formatMs,
  type ClockError,
} from "../clock-error.ts";
import { clearTimer, note, send, setTimer, type View } from "../protocol.ts";

/** 2U in the paper. */
const ROUND_TRIP_MAX_MS = 20;
const RETRY_MS = 50;

interface State {
  readonly id: number;
  isAsking: boolean;
  /** The last accepted reading. The node's time is its clock plus `correctionMs`. */
  reading: { correctionMs: number; roundTripMs: number; atMs: number } | undefined;
}

/** The server returns `sentMs`, so a late reply cannot pass for the reply to a later request. */
type Message = { kind: "ask"; sentMs: number } | { kind: "time"; sentMs: number; timeMs: number };

export const cristian: Algorithm<State, Message> = {
  name: "cristian",
  title: "Cristian's clock synchronization",
  source: 'Cristian, "Probabilistic Clock Synchronization" (1989)',
  invariant:
    "A clock that was set is within D(1 + 2ρ) − min of the true time, plus its drift since. D is half the round trip, and at most 10 ms.",
  safeguard: { text: "A node discards a reply whose round trip took more than 20 ms." },
  scenario: {
    seed: 446,
    safe: "The reply to n2 is slow. n2 cannot tell which direction was slow, so it discards the reply and asks again. The left column has the true time.",
    unsafe:
      "n2 assumes that both directions took equally long, and sets a wrong time. The error is within the paper's bound for so slow a reply, but beyond the 5 ms that the safeguard promises.",
  },
  nodes: 2,
  outsiders: ["server"],
  faults: ["loss", "duplicate", "reorder", "partition", "crash", "pause", "omission", "drift"],
  clock: ({ id, all }) =>
    id > all.length ? { offsetMs: 0, drift: 0 } : { offsetMs: 200, drift: DRIFT },
  commands: (all) => all.map((node) => ({ node, name: "synchronize", jitterMs: 20 })),
  init: ({ id }) => ({ id, isAsking: false, reading: undefined }),

  *step(state, input, { all, clockMs, safe }) {
    switch (input.kind) {
      case "command":
      case "timer":
        state.isAsking = true;
        yield send(all.length + 1, { kind: "ask", sentMs: clockMs });
        yield setTimer("ask again", RETRY_MS);
        break;
      case "ask":
        yield send(input.from, { kind: "time", sentMs: input.sentMs, timeMs: clockMs });
        break;
      case "time": {
        if (!state.isAsking) break;
        const roundTripMs = clockMs - input.sentMs;
        if (safe && roundTripMs > ROUND_TRIP_MAX_MS) {
          yield note(`discards it: took ${formatMs(roundTripMs)}`);
          break;
        }
        const timeMs = input.timeMs + (roundTripMs / 2) * (1 + 2 * DRIFT) - DELAY_MIN_MS * DRIFT;
        state.reading = { correctionMs: timeMs - clockMs, roundTripMs, atMs: clockMs };
        state.isAsking = false;
        yield clearTimer("ask again");
        yield note(`sets ${timeMs.toFixed(1)} ± ${formatMs(precisionMs(roundTripMs))}`);
        break;
      }
      default:
    }
  },

  violation: (view) => findExcess(cristianErrors(view)),
  goal: ({ alive }) => alive.every(({ isAsking }) => !isAsking),
  label: (message) => (message.kind === "ask" ? "ask" : `time ${message.timeMs}`),
};

export function cristianErrors({ states, clocksMs, nowMs }: View<State>): readonly ClockError[] {
  return states.flatMap(({ id, reading }) => {
    if (reading === undefined) return [];
    const clockMs = must(clocksMs[id - 1], "each node has a clock");
    const promisedMs = precisionMs(Math.min(reading.roundTripMs, ROUND_TRIP_MAX_MS));
    return {
      of: `n${id}`,
      against: "the true time",
      errorMs: clockMs + reading.correctionMs - nowMs,
      boundMs: promisedMs + driftMs(clockMs - reading.atMs),
    };
  });
}

function precisionMs(roundTripMs: number): number {
  return (roundTripMs / 2) * (1 + 2 * DRIFT) - DELAY_MIN_MS;
}
