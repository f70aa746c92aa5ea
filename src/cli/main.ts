#!/usr/bin/env node
/**
 * The entry point of `quorate`. Runs one command line and sets the exit code.
 *
 * Invariants:
 * - I1 The first SIGINT or SIGTERM asks the command to stop. The second exits immediately.
 * - I2 The program exits silently if its output pipe closes, as in `quorate get … | head`.
 * - I3 The program continues if it cannot write to standard error, so a server outlives its log.
 */
import { EXIT } from "./exit-codes.ts";
import { main } from "./program.ts";

const interruption = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.on(signal, () => {
    if (interruption.signal.aborted) process.exit(EXIT.interrupted);
    interruption.abort(signal);
  });
}
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  if (error.code !== "EPIPE") throw error;
  process.exit(EXIT.ok);
});
process.stderr.on("error", () => {});

void main(process.argv.slice(2), process.env, interruption.signal).then((code) => {
  process.exitCode = code;
});
