/**
 * Logs the members that stop answering, and their return. A join or a graceful leave is no warning.
 *
 * Invariant: one batch of changes makes at most two lines, however many members it affects.
 */
import { trim } from "./swim/core.ts";
import type { Report } from "./swim/messages.ts";
import type { Views } from "./views.ts";

const NAMED_MAX = 5;
/** Names that change with each start never return, so the oldest are forgotten. */
const REMEMBERED_MAX = 2_048;

export class ViewLog {
  readonly #missing = new Set<string>();

  /** Returns the lines for `changes`. Call it before they are applied to `views`. */
  linesFor(changes: readonly Report[], views: Views): string[] {
    if (changes.length === 0) return [];
    const [removed, returned]: [string[], string[]] = [[], []];
    for (const { name, state } of changes) {
      if (state === "alive" && this.#missing.delete(name)) returned.push(name);
      if (state !== "dead" || views.member(name) === undefined) continue;
      this.#missing.add(name);
      trim(this.#missing, REMEMBERED_MAX);
      removed.push(name);
    }
    const lines: string[] = [];
    if (removed.length > 0) lines.push(`has removed ${listed(removed)}, which stopped answering`);
    if (returned.length > 0) lines.push(`sees ${listed(returned)} again`);
    return lines;
  }
}

export function listed(names: readonly string[]): string {
  const more = names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "";
  return `${names.slice(0, NAMED_MAX).join(", ")}${more}`;
}
