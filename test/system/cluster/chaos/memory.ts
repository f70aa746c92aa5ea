/** Samples the resident memory of the members during a chaos test. */
import { readFileSync } from "node:fs";

const SAMPLE_MS = 1_000;
const MINUTE_MS = 60_000;
/**
 * Memory use in the last third of the test may exceed the middle third by this fraction plus
 * `SLACK_MIB`.
 */
const GROWTH_MAX = 0.2;
const SLACK_MIB = 32;

export class MemorySampler {
  readonly #beganMs = performance.now();
  /** Peak resident memory of any member in each minute, in MiB. */
  readonly perMinute: number[] = [];
  readonly #timer: NodeJS.Timeout;

  constructor(pids: () => readonly (number | undefined)[]) {
    this.#timer = setInterval(() => {
      for (const pid of pids()) this.#sample(pid);
    }, SAMPLE_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #sample(pid: number | undefined): void {
    const mib = pid === undefined ? 0 : residentMib(pid);
    const minute = Math.floor((performance.now() - this.#beganMs) / MINUTE_MS);
    while (this.perMinute.length <= minute) this.perMinute.push(0);
    this.perMinute[minute] = Math.max(this.perMinute[minute] ?? 0, mib);
  }
}

/** Reports whether memory use has levelled off. Returns undefined if there are too few samples. */
export function isFlat(perMinute: readonly number[]): boolean | undefined {
  const third = Math.floor(perMinute.length / 3);
  if (third < 2) return undefined;
  const middle = average(perMinute.slice(third, 2 * third));
  const last = average(perMinute.slice(2 * third));
  return last <= middle * (1 + GROWTH_MAX) + SLACK_MIB;
}

/** Returns the resident memory of a process in MiB, or 0 if the process has exited. */
function residentMib(pid: number): number {
  try {
    const found = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"));
    return Math.round(Number(found?.[1] ?? 0) / 1_024);
  } catch {
    return 0;
  }
}

function average(all: readonly number[]): number {
  return all.reduce((sum, each) => sum + each, 0) / all.length;
}
