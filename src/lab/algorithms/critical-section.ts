/** The application and the invariant that the three mutual exclusion algorithms share. */
import { formatNames } from "../algorithm.ts";
import { note, setTimer, type Effects, type Protocol } from "../protocol.ts";

const WORK_MS = 15;

export interface Contender {
  readonly id: number;
  /**
   * How many more times this node must pass through the critical section. It makes one request at a
   * time.
   */
  wanted: number;
  isInside: boolean;
}

export const mutualExclusion: Pick<
  Protocol<Contender>,
  "invariant" | "commands" | "violation" | "goal" | "holds"
> = {
  invariant: "At most one node is in the critical section, and there is no deadlock.",
  commands: (all) => all.map((node) => ({ node, name: "wants to enter", jitterMs: 40 })),
  violation({ alive, isIdle }) {
    const inside = alive.filter(({ isInside }) => isInside);
    if (inside.length > 1) return `${formatNames(inside)} are both in the critical section.`;
    const stuck = isIdle ? alive.filter(({ wanted }) => wanted > 0) : [];
    return stuck.length > 0 ? `Deadlock: ${formatNames(stuck)} will wait forever.` : undefined;
  },
  goal: ({ alive }) => alive.every(({ wanted }) => wanted === 0),
  holds: ({ isInside }) => isInside,
};

/** Enters the critical section, and sets a timer for leaving it. */
export function* enter(state: Contender): Effects<never> {
  state.isInside = true;
  yield note("enters");
  yield setTimer("leave", WORK_MS);
}

export function leave(state: Contender): void {
  state.isInside = false;
  state.wanted--;
}
