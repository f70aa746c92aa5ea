/**
 * Compares the structures and `policy()` with popular npm packages, using the same keys and the
 * same accuracy. Each pair runs in its own process, so that other pairs do not affect the JIT
 * compiler.
 */
import { join } from "node:path";
import { median, runProgram } from "./drivers.ts";
import type { BenchOptions } from "./options.ts";
import type { Row } from "./rows.ts";
import { settingOf } from "./conditions.ts";
import { KEYS, PAIRS } from "./structure-pairs.ts";

const PROGRAM = join(import.meta.dirname, "clients", "structure-pair.js");

export async function structuresBench(
  options: BenchOptions,
  report: (row: Row) => void,
): Promise<void> {
  // The duration of a round is divided among the pairs.
  const roundMs = (options.seconds * 1_000) / PAIRS.length;
  const setting = settingOf(options, {
    keys: KEYS,
    valueBytes: 0,
    secondsPerRound: roundMs / 1_000,
    flushesFrom: "",
  });
  for (const [index, { name, peerName }] of PAIRS.entries()) {
    if (!name.startsWith(options.driver ?? "")) continue;
    const printed = await runProgram(
      process.execPath,
      [PROGRAM, index, options.rounds, roundMs].map(String),
    );
    const [ours = NaN, peer = null] = (JSON.parse(printed) as number[][]).map(median);
    const ratio = peer === null ? null : peer / ours;
    report({
      bench: "structures",
      inFlight: 1,
      driver: name,
      unit: "ns",
      ours,
      peer,
      peerName,
      ratio,
      setting,
    });
  }
}
