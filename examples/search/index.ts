/**
 * The users of the search. They know all documents, so they can check each response. Half of their
 * searches are hedged.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Example, Outside } from "../runner.ts";
import { DOCUMENTS, type Found, PROCESSES, WORDS } from "./corpus.ts";

/** A few users leave the machine idle enough to time searches. More keep up a load despite pauses. */
const USERS = { calm: 3, withFaults: 12 };
/** Before the first fault, searches are timed for this long. */
const CALM_MS = 3_000;
/** A user gives up on a paused process after this time. */
const PATIENCE_MS = 2_000;

type Mode = "plain" | "hedged";

interface Search {
  readonly mode: Mode;
  readonly ms: number;
  readonly isComplete: boolean;
}

/** Returns undefined if there was no response. */
async function ask(port: number, mode: Mode, word: string): Promise<Found | undefined> {
  const signal = AbortSignal.timeout(PATIENCE_MS);
  return await fetch(`http://127.0.0.1:${port}/${mode}/${word}`, { signal })
    .then((response) => response.json() as Promise<Found>)
    .catch(() => undefined);
}

function expectedHits(word: string, missing: readonly number[]): readonly number[] {
  const searched = DOCUMENTS.filter(({ shard }) => !missing.includes(shard));
  return searched.filter(({ words }) => words.includes(word)).map(({ id }) => id);
}

function summary(prefix: string, all: readonly Search[]): readonly (readonly [string, number])[] {
  return (["plain", "hedged"] as const).flatMap((mode) => {
    const searches = all.filter((each) => each.mode === mode);
    const times = searches.map(({ ms }) => ms).toSorted((a, b) => a - b);
    const complete = searches.filter(({ isComplete }) => isComplete).length;
    return [
      [`${mode}${prefix}P99Ms`, Math.round(times[Math.ceil(0.99 * times.length) - 1] ?? 0)],
      [`${mode}${prefix}CompletePercent`, Math.floor((100 * complete) / (searches.length || 1))],
    ] as const;
  });
}

const example: Example = {
  invariant: "a search has all hits, except those of the shards that it names as missing",
  processes: PROCESSES,
  mesh: "alone",
  async begin({ ports }): Promise<Outside> {
    const violations: string[] = [];
    const calm: Search[] = [];
    const withFaults: Search[] = [];
    let queriesSent = 0;

    const searchOnce = async (into: Search[]): Promise<void> => {
      const queryNumber = queriesSent++;
      const mode = queryNumber % 2 === 0 ? "plain" : "hedged";
      const word = WORDS[queryNumber % WORDS.length] ?? "";
      const beganMs = performance.now();
      const found = await ask(ports[queryNumber % ports.length] ?? 0, mode, word);
      if (found === undefined) return;
      const { hits, missing } = found;
      into.push({ mode, ms: performance.now() - beganMs, isComplete: missing.length === 0 });
      const expected = expectedHits(word, missing);
      if (hits.join() === expected.join()) return;
      const named = `named ${missing.length} shards as missing`;
      violations.push(`${word}: ${hits.length} hits instead of ${expected.length}; it ${named}`);
    };
    const users = async (length: number, into: Search[], stop: AbortSignal): Promise<void> => {
      const user = async (): Promise<void> => {
        for (; !stop.aborted; await sleep(10)) await searchOnce(into);
      };
      await Promise.all(Array.from({ length }, user));
    };
    /** Naming every shard as missing would keep the invariant, so each process must also recover. */
    const untilAllComplete = async (): Promise<void> => {
      const all = expectedHits("word0", []).length;
      for (const port of ports)
        while ((await ask(port, "plain", "word0"))?.hits.length !== all) await sleep(50);
    };

    return {
      environment: {},
      load: async (stop) => {
        await untilAllComplete();
        // The first second opens the connections and lets V8 optimise the code.
        await users(USERS.calm, [], AbortSignal.timeout(1_000));
        await users(USERS.calm, calm, AbortSignal.timeout(CALM_MS));
        await users(USERS.withFaults, withFaults, stop);
        await untilAllComplete();
      },
      // The runner begins with its faults when this is above 0.
      operations: () => withFaults.length,
      violations: () => violations,
      counts: () => Object.fromEntries([...summary("Calm", calm), ...summary("", withFaults)]),
      end: async () => {},
    };
  },
};

export default example;
