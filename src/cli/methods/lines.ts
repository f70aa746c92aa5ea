/**
 * Calls a method once for each line of standard input.
 *
 * Invariants:
 * - I1 Calls start in line order. The calls for one chunk of input run concurrently.
 * - I2 After an error, no further chunk is read. The error names its line, and says how many lines
 *   succeeded. It is definite only if no line succeeded and all errors were definite.
 */
import { addAbortSignal } from "node:stream";
import { fail, QuorateError } from "../../base/errors.ts";
import { plural } from "../../base/plural.ts";

/** Skips empty lines. Returns the number of calls. */
export async function callPerLine(
  interrupt: AbortSignal,
  prepare: (line: string) => () => Promise<unknown>,
): Promise<number> {
  let [read, done] = [0, 0];
  for await (const lines of chunksOfLines(interrupt)) {
    const calls: Promise<{ readonly line: number; readonly error: unknown } | undefined>[] = [];
    for (const text of lines) {
      const line = ++read;
      if (text.trim() === "") continue;
      try {
        const succeeded = (): undefined => void done++;
        calls.push(prepare(text)().then(succeeded, (error: unknown) => ({ line, error })));
      } catch (error) {
        calls.push(Promise.resolve({ line, error }));
        break;
      }
    }
    const failures = (await Promise.all(calls)).filter((each) => each !== undefined);
    const [failed] = failures;
    if (failed === undefined) continue;
    const { line, error } = failed;
    if (!QuorateError.is(error)) throw error;
    const what = `line ${line}: ${error.failure.what}; ${plural(done, "other line was", "other lines were")} done`;
    const isDefinite = failures.every(
      (each) => QuorateError.is(each.error) && each.error.outcome === "definite",
    );
    const outcome = done === 0 && isDefinite ? "definite" : "indefinite";
    throw new QuorateError({ ...error.failure, what, outcome }, error);
  }
  return done;
}

async function* chunksOfLines(interrupt: AbortSignal): AsyncGenerator<readonly string[], void> {
  let rest = "";
  try {
    for await (const chunk of addAbortSignal(interrupt, process.stdin.setEncoding("utf8"))) {
      const lines = (rest + String(chunk)).split(/\r?\n/);
      rest = lines.pop() ?? "";
      yield lines;
    }
  } catch (error) {
    if (!interrupt.aborted) throw error;
    const [what, remedy] = ["was interrupted", "The lines that were read are done."];
    throw fail("ABORTED", { object: "standard input", what, remedy }, error);
  }
  yield [rest];
}
