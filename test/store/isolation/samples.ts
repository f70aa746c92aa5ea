/** Collects real procedure calls by running the primitives' conformance suites in memory. */
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { deserialize } from "node:v8";
import type { KeyValue } from "../../../src/contract/requests.ts";
import { listTestFiles } from "../../../tools/tiers.ts";

export type StoredRecord = Pick<KeyValue, "key" | "value" | "lease">;

/** A call and the state that it ran on. Keys do not include the namespace. */
export interface Sample {
  readonly procedure: string;
  /** The arguments, as JSON. */
  readonly args: string;
  readonly now: number;
  readonly records: readonly StoredRecord[];
  /** The deadlines that the call set or cancelled. */
  readonly deadlineKeys: readonly (readonly [atMs: number, object: string])[];
}

/** The suites spend most of their time waiting. */
const AT_ONCE = 4;

export async function recordSamples(): Promise<readonly Sample[]> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-samples-"));
  const suites = listTestFiles().filter((path) => path.endsWith("conformance.test.js"));
  const fileOf = (index: number): string => join(directory, String(index));
  const pending = suites.entries();
  const runSuites = async (): Promise<void> => {
    for (const [index, suite] of pending) {
      const env = {
        QUORATE_BACKEND: "memory: strict",
        QUORATE_SAMPLES_FILE: fileOf(index),
      };
      const args = ["--import", import.meta.resolve("./recorder.js"), suite];
      // A suite that fails still leaves samples, and its own run reports the failure.
      await promisify(execFile)(process.execPath, args, { env }).catch(() => {});
    }
  };
  try {
    await Promise.all(Array.from({ length: AT_ONCE }, runSuites));
    return suites.flatMap((_, index) => deserialize(readFileSync(fileOf(index))) as Sample[]);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
