/**
 * The rules that choose a recipe. Among the rows for a need (the answer to `how`), the first row
 * whose conditions all hold applies. The last row of each need has no condition.
 */
import type { AllAnswers, Need } from "./questions.ts";
import type { RecipeName } from "./recipes/recipes.ts";

/** For each fact that matters, the value that it must have, or a list of such values. */
export type Conditions<Facts = AllAnswers> = {
  readonly [Name in keyof Facts]?: Facts[Name] | readonly Facts[Name][];
};

export function matches<Facts>(conditions: Conditions<Facts>, facts: Partial<Facts>): boolean {
  for (const name in conditions) {
    const wanted = conditions[name];
    if (Array.isArray(wanted) ? !wanted.includes(facts[name]) : wanted !== facts[name])
      return false;
  }
  return true;
}

export const POSTGRES: readonly AllAnswers["runs"][] = ["postgres", "postgres+redis"];
const PEERS = ["ring", "mesh"] as const;

export const RULES: readonly (readonly [how: Need, when: Conditions, use: RecipeName])[] = [
  ["exclusive", { work: "sql" }, "row-lock"],
  ["exclusive", { undo: "yes" }, "lock"],
  ["exclusive", { work: "both", runs: POSTGRES }, "guarded-row"],
  ["exclusive", {}, "fenced-lock"],
  ["several", { work: "sql" }, "row-lock"],
  ["several", {}, "locks"],
  ["readers", { work: "sql" }, "row-lock"],
  ["readers", {}, "rwlock"],
  ["permits", {}, "semaphore"],
  ["leader", { who: "process" }, "variable"],
  ["leader", {}, "election"],
  ["reserve", { work: "sql" }, "conditional-update"],
  ["reserve", {}, "inventory"],
  ["offer", {}, "dispatch"],
  ["line", {}, "waiting-room"],
  ["countdown", {}, "latch"],
  ["start", {}, "barrier"],
  ["phase", {}, "double-barrier"],

  ["jobs", { work: "sql" }, "skip-locked"],
  ["jobs", { work: "both", runs: POSTGRES }, "queue-in-transaction"],
  ["jobs", { work: "both" }, "skip-locked"],
  ["jobs", {}, "queue"],
  ["cron", {}, "schedule"],
  ["partitions", { who: "process" }, "variable"],
  ["partitions", { undo: "yes", shape: PEERS }, "hashing"],
  ["partitions", {}, "group"],
  ["keys", { undo: "yes" }, "hashing"],
  ["keys", {}, "shards"],
  ["disks", {}, "erasure-code"],

  ["request", { work: "sql" }, "unique-index"],
  ["request", {}, "once"],
  ["send", { runs: POSTGRES }, "outbox"],
  ["send", {}, "skip-locked"],
  ["receive", { work: "sql", runs: POSTGRES }, "inbox"],
  ["receive", { work: "sql" }, "unique-index"],
  ["receive", {}, "once"],
  ["seen", { work: "sql" }, "unique-index"],
  ["seen", { undo: "yes", speed: ["high", "local"] }, "bloom-filter"],
  ["seen", {}, "once"],

  ["rate", { undo: "yes" }, "limit"],
  ["rate", {}, "strict-limit"],
  ["count", { who: "machines", undo: "yes", shape: PEERS }, "replicated-counter"],
  ["count", { who: "machines", undo: "yes", failure: "continue" }, "replicated-counter"],
  ["count", { who: "machines", undo: "yes", speed: "local" }, "replicated-counter"],
  ["count", { work: "sql" }, "conditional-update"],
  ["count", {}, "counter"],
  ["estimate", {}, "sketch"],
  ["windows", {}, "windows"],
  ["query", {}, "scatter"],

  ["steps", { work: "sql" }, "row-lock"],
  ["steps", {}, "saga"],
  ["participant", {}, "saga-guard"],
  ["databases", {}, "two-phase"],
  ["values", { work: "sql" }, "row-lock"],
  ["values", {}, "transact"],
  ["settings", {}, "config"],

  ["events", {}, "topic"],
  ["gapless", { work: "sql" }, "counter-row"],
  ["gapless", {}, "sequence"],
  ["numbers", {}, "block-sequence"],
  ["ids", {}, "uuid"],
  ["short-ids", {}, "snowflake"],
  ["causality", {}, "hybrid-clock"],

  ["instances", { who: "process" }, "variable"],
  ["instances", { undo: "yes", shape: PEERS }, "mesh"],
  ["instances", { undo: "yes", failure: "continue" }, "mesh"],
  ["instances", {}, "registry"],
  ["online", { who: "process" }, "variable"],
  ["online", {}, "presence"],
  ["calls", {}, "policy"],

  ["editor", {}, "document"],
  ["text", {}, "operational-transformation"],
  ["replicas", { who: "machines", undo: "yes", shape: "ring" }, "quorum-store"],
  ["replicas", { who: "machines", undo: "yes", shape: "mesh" }, "replicated-map"],
  ["replicas", { who: "machines", undo: "yes", failure: "continue" }, "replicated-map"],
  ["replicas", { work: "sql" }, "row-lock"],
  ["replicas", {}, "transact"],
  ["offline", {}, "crdt"],
];
