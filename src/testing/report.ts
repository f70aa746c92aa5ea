/**
 * Builds the report of a failed simulation: the violation, the command that reproduces it, and the
 * timeline.
 */
import { relative } from "node:path";
import { plural } from "../base/plural.ts";
import { planText, type Plan, type PlanSpace } from "./simulator/plan.ts";
import { seconds, timelineText } from "./simulator/timeline.ts";
import type { Outcome } from "./run.ts";

/** The report shows at most this many lines from the end of the timeline. */
const LINES_MAX = 200;

/** Thrown when a simulation finds a violation. */
export class SimulationError extends Error {
  override readonly name = "SimulationError";
  /** Pass this value as the `seed` option to reproduce the minimised run. */
  readonly seed: string;
  /** The short name of the violated rule. */
  readonly rule: string;
  /** The events that led to the violation, one per line. */
  readonly timeline: string;

  constructor(message: string, seed: string, rule: string, timeline: string, cause: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.seed = seed;
    this.rule = rule;
    this.timeline = timeline;
  }
}

/** Creates the error for a failed run. `original` is the plan before minimisation. */
export function createSimulationError(
  outcome: Outcome,
  original: Plan,
  space: PlanSpace,
  replay: string | undefined,
): SimulationError {
  const { violation, plan, lines } = outcome;
  const seed = planText(plan, space);
  const shown = lines.slice(-LINES_MAX);
  const timeline = timelineText(shown);
  const left = lines.length - shown.length;
  const message = [
    `seed ${seed}: ${violation?.rule ?? "?"} at ${seconds(violation?.atMs ?? 0)}: ${violation?.text ?? ""}`,
    `  reproduce: ${replay?.replaceAll("SEED", seed) ?? replayCommand(seed)}`,
    `  ${describeReduction(outcome, original)}`,
    ...(left > 0 ? [`  ${left} earlier lines omitted`] : []),
    timeline,
  ].join("\n");
  return new SimulationError(message, seed, violation?.rule ?? "?", timeline, violation?.cause);
}

function describeReduction({ plan, usesClientCount }: Outcome, original: Plan): string {
  const [before, after] = [original, plan].map(({ servers, faults, clients, faultsMs }) =>
    [
      plural(servers, "server"),
      plural(faults.length, "fault"),
      ...(usesClientCount ? [plural(clients, "client")] : []),
      `${faultsMs / 1_000} s`,
    ].join(", "),
  );
  return before === after ? `${before}` : `minimised from ${before} to ${after}`;
}

/** Returns the shell command that reruns the current program with only `seed`. */
function replayCommand(seed: string): string {
  const { argv, env } = process;
  const script = relative(process.cwd(), argv[1] ?? "");
  if (env["VITEST"] !== undefined) return `QUORATE_SEED=${seed} npx vitest run`;
  if (env["JEST_WORKER_ID"] !== undefined) return `QUORATE_SEED=${seed} npx jest`;
  return `QUORATE_SEED=${seed} node ${script}`;
}
