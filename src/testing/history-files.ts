/** Writes the history of a run as a JSON lines file for `quorate check` and as an HTML timeline. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { check } from "./checker/check.ts";
import { timeline } from "./checker/timeline/timeline.ts";
import type { Outcome } from "./run.ts";

/** Writes both files to `folder`. Returns the path of the JSON lines file. */
export function writeHistory(folder: string, seed: string, { history }: Outcome): string {
  const name = `seed-${seed}`;
  const path = join(folder, `${name}.jsonl`);
  if (history === undefined) return path;
  mkdirSync(folder, { recursive: true });
  writeFileSync(path, history.text());
  const built = history.build();
  writeFileSync(join(folder, `${name}.html`), timeline(built, check(built), name));
  return path;
}
