/** Shows the progress of a bulk action on standard error. */
import type { Terminal } from "./output.ts";

const EVERY_MS = 1_000;

/** Returns a function that prints the count at most once a second, starting after one second. */
export function showProgress(
  terminal: Pick<Terminal, "note">,
  verb: string,
  nowMs: () => number = () => performance.now(),
): (count: number) => void {
  let shownAt = nowMs();
  return (count) => {
    if (nowMs() - shownAt < EVERY_MS) return;
    shownAt = nowMs();
    terminal.note(`${verb} ${count} so far`);
  };
}
