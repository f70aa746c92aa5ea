/** Waits while a lock or leadership is held. Used by `elect`, and by `lock` without a command. */
import { type Context, report } from "./context.ts";
import { EXIT, type ExitCode } from "./exit-codes.ts";

/**
 * Waits for an interrupt and returns exit code 0. If `held` aborts first, prints the reason and
 * returns exit code 5.
 */
export async function holdUntilInterrupted(context: Context, held: AbortSignal): Promise<ExitCode> {
  // This timer keeps the process alive, because an idle connection does not.
  const alive = setInterval(() => {}, 60_000);
  await new Promise<void>((resolve) => {
    for (const signal of [context.interrupt, held]) {
      if (signal.aborted) return resolve();
      signal.addEventListener("abort", () => resolve(), { once: true });
    }
  });
  clearInterval(alive);
  if (!held.aborted) return EXIT.ok;
  await report(context, held.reason);
  return EXIT.lost;
}
