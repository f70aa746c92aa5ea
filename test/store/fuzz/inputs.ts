/**
 * Helpers for fuzzing decoders. Each input is generated from a seed, so the seed reproduces a
 * failure.
 */
import assert from "node:assert/strict";
import { performance } from "node:perf_hooks";
import { Malformed } from "../../../src/base/codec.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import { seeds } from "../../support/effort.ts";

const INPUTS = 1_000_000;
const SHORT_MS = 1_000;
const SLOWEST_MS = 100;
/** The minimum number of inputs for checking the distribution of outcomes. */
const SAMPLE_MIN = 5_000;
/** Boundary values for lengths, counts and sign bits. */
const EDGES: readonly number[] = [0, 1, 0x7f, 0x80, 0xff];

/**
 * Mutates `array` in a few places: flips a bit, writes a boundary value, fills a run or copies a
 * slice.
 */
export function mutate(random: Prng, array: Uint8Array): void {
  if (array.length === 0) return;
  for (let left = 1 + random.below(4); left > 0; left--) {
    const at = random.below(array.length);
    const end = Math.min(array.length, at + 1 + random.below(16));
    switch (random.below(4)) {
      case 0:
        array[at] = (array[at] ?? 0) ^ (1 << random.below(8));
        break;
      case 1:
        array[at] = random.pick(EDGES);
        break;
      case 2:
        array.fill(random.pick(EDGES), at, end);
        break;
      case 3:
        array.copyWithin(random.below(array.length), at, end);
    }
  }
}

export interface FuzzResult {
  readonly inputs: number;
  readonly accepted: number;
  /** True if there were enough inputs to check the distribution of outcomes. */
  readonly hasEnoughInputs: boolean;
}

/**
 * Calls `read` with many seeds. Fails if a call is slow or throws anything other than `Malformed`.
 */
export function fuzz(read: (random: Prng) => boolean): FuzzResult {
  let accepted = 0;
  let inputs = 0;
  for (const seed of seeds({ count: INPUTS, ms: SHORT_MS })) {
    inputs++;
    const started = performance.now();
    try {
      if (read(prng(seed))) accepted++;
    } catch (error) {
      if (!(error instanceof Malformed))
        throw new Error(`QUORATE_SEED=${seed}: ${String(error)}`, { cause: error });
    }
    let tookMs = performance.now() - started;
    // Measure a slow input again, because the machine may have paused.
    if (tookMs > SLOWEST_MS) tookMs = Math.min(tookMs, cpuTimeMs(read, seed));
    assert.ok(tookMs <= SLOWEST_MS, `QUORATE_SEED=${seed} takes ${tookMs} ms`);
  }
  return { inputs, accepted, hasEnoughInputs: inputs >= SAMPLE_MIN };
}

/** Runs the input again and returns its CPU time in ms, which excludes other processes. */
function cpuTimeMs(read: (random: Prng) => boolean, seed: number): number {
  const started = process.cpuUsage();
  try {
    read(prng(seed));
  } catch {
    // `fuzz` has already checked this error.
  }
  const { user, system } = process.cpuUsage(started);
  return (user + system) / 1_000;
}
