/**
 * Exhaustively checks a model of the directory lock.
 *
 * Each process lists the directory, probes the newest socket, links its own socket, lists again and
 * removes old names. The search covers every interleaving, and a process may die at any step. A
 * listing is atomic in the model. A real listing is not, so the real code rechecks twice.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

type Step =
  | "list"
  | "probe"
  | "link"
  | "recheck"
  | "removeStale"
  | "held"
  | "vacate"
  | "sweep"
  | "close";
/**
 * A process is `attached` if it found another holder, and `dead` if it was killed or has exited.
 */
interface Process {
  readonly step: Step | "attached" | "dead";
  /**
   * The number in the name of the lock socket (`serving.N`) that the process is probing or
   * claiming.
   */
  readonly n: number;
}
/**
 * A `serving.N` file. `owner` is the process that created the socket, or undefined for a plain
 * file.
 */
interface Entry {
  readonly n: number;
  readonly owner: number | undefined;
}
interface State {
  readonly entries: readonly Entry[];
  readonly processes: readonly Process[];
}

/** Parts of the protocol that a test can disable to show that they are necessary. */
interface Rules {
  readonly rechecks: boolean;
  readonly keepsHighest: boolean;
}

const LISTENING: ReadonlySet<string> = new Set([
  "recheck",
  "removeStale",
  "held",
  "vacate",
  "sweep",
  "close",
]);

function highest({ entries }: State): number {
  return Math.max(0, ...entries.map(({ n }) => n));
}

function withProcess(state: State, at: number, process: Process, entries = state.entries): State {
  const processes = state.processes.map((each, index) => (index === at ? process : each));
  const inOrder = entries.toSorted((a, b) => a.n - b.n);
  return { entries: inOrder, processes };
}

/** Returns the state after process `at` takes its next step. */
function next(state: State, at: number, rules: Rules): State {
  const { step, n } = state.processes[at] as Process;
  const { entries } = state;
  const go = (to: Process["step"], number = n, left = entries): State =>
    withProcess(state, at, { step: to, n: number }, left);
  switch (step) {
    case "list": {
      const seen = highest(state);
      return seen === 0 ? go("link", 1) : go("probe", seen);
    }
    case "probe": {
      const entry = entries.find((each) => each.n === n);
      if (entry === undefined) return go("list", 0);
      const owner = entry.owner === undefined ? undefined : state.processes[entry.owner];
      return owner !== undefined && LISTENING.has(owner.step)
        ? go("attached", 0)
        : go("link", n + 1);
    }
    case "link":
      return entries.some((each) => each.n === n)
        ? go("list", 0)
        : go(rules.rechecks ? "recheck" : "removeStale", n, [...entries, { n, owner: at }]);
    case "recheck":
      if (highest(state) === n) return go("removeStale");
      return go(
        "list",
        0,
        entries.filter((each) => each.n !== n || each.owner !== at),
      );
    case "removeStale":
      return go(
        "held",
        n,
        entries.filter((each) => each.n >= n - 1),
      );
    case "held":
      return go("vacate");
    case "vacate":
      return go("sweep", n, [...entries, { n: n + 1, owner: undefined }]);
    case "sweep":
      return go(
        "close",
        n,
        entries.filter((each) => each.n > (rules.keepsHighest ? n : n + 1)),
      );
    case "close":
      return go("dead", 0);
    case "attached":
      // The connection to the holder has closed, so the process starts over.
      return go("list", 0);
    default:
      return state;
  }
}

/**
 * Visits every state that `count` competing processes can reach. Stops at the first state with two
 * holders.
 */
function search(
  count: number,
  rules: Rules,
): { readonly states: number; readonly hasTwoHolders: boolean } {
  const start: State = {
    entries: [],
    processes: Array.from({ length: count }, () => ({ step: "list", n: 0 }) as const),
  };
  const seen = new Set<string>([JSON.stringify(start)]);
  const open: State[] = [start];
  for (let state = open.pop(); state !== undefined; state = open.pop()) {
    if (state.processes.filter(({ step }) => step === "held").length > 1)
      return { states: seen.size, hasTwoHolders: true };
    for (const [at, { step }] of state.processes.entries()) {
      if (step === "dead") continue;
      for (const to of [next(state, at, rules), withProcess(state, at, { step: "dead", n: 0 })]) {
        const key = JSON.stringify(to);
        if (seen.has(key)) continue;
        seen.add(key);
        open.push(to);
      }
    }
  }
  return { states: seen.size, hasTwoHolders: false };
}

describe("directory lock model", () => {
  test("[EXC-1] [EXC-6] no interleaving of 4 processes, with crashes at any step, produces two holders", () => {
    const { states, hasTwoHolders } = search(4, { rechecks: true, keepsHighest: true });
    assert.equal(hasTwoHolders, false);
    assert.equal(states, 142_398);
  });

  test("[EXC-6] two processes can hold the lock if they skip the recheck or remove the newest lock socket", () => {
    assert.equal(search(3, { rechecks: false, keepsHighest: true }).hasTwoHolders, true);
    assert.equal(search(3, { rechecks: true, keepsHighest: false }).hasTwoHolders, true);
  });
});
