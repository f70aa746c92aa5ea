/** The stored results of `npm run bench -- all`. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Row } from "./rows.ts";

export const ROOT: string = join(import.meta.dirname, "..", "..", "..");
export const RESULTS_FILE: string = join(ROOT, "bench", "results.json");

export interface Setup {
  readonly machine: string;
  /** The versions of Node and of every peer. */
  readonly versions: Readonly<Record<string, string>>;
}

/** One run of one benchmark. */
export interface Outcome {
  /** The start of the command that ran it, in UTC. */
  readonly date: string;
  readonly tookS: number;
  /** The share of the CPU that other programs used just before it. */
  readonly busy: number;
  /** The options that replaced its fixed settings. */
  readonly options?: string | undefined;
  /** Why it has no rows. */
  readonly failure?: string | undefined;
  /** Set if the benchmark has been replaced. It says how the rows were measured. `all` drops them. */
  readonly retired?: string | undefined;
  readonly rows: readonly Row[];
}

export interface Results extends Setup {
  /** The start of the whole run. An outcome with another date was measured later. */
  readonly date: string;
  readonly benchmarks: Record<string, Outcome>;
}

export function readResults(): Results {
  return JSON.parse(readFileSync(RESULTS_FILE, "utf8")) as Results;
}

/** Writes one line for each row, with four significant digits. */
export function writeResults(results: Results): void {
  const shorten = (key: string, value: unknown): unknown =>
    key === "note" ? undefined : typeof value === "number" ? Number(value.toPrecision(4)) : value;
  const text = JSON.stringify(results, shorten)
    .replaceAll(/"[\w-]+":\{"date"/g, "\n$&")
    .replaceAll('{"what"', "\n  $&");
  writeFileSync(RESULTS_FILE, `${text}\n`);
}
