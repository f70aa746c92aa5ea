/**
 * Calls a method once for each line of standard input.
 *
 * Invariants:
 * - I1 Calls start in line order. At most `CALLS_MAX` run at a time.
 * - I2 After an error, no further calls start. The error names its line, and says how many lines
 *   succeeded. It is definite only if no line succeeded and all errors were definite.
 */
import { QuorateError } from "../../base/errors.ts";
import { plural } from "../../base/plural.ts";
import { decodeText } from "../../host/text.ts";
import { readLines } from "../standard-input.ts";

/** A larger backlog could wait so long that the connection sheds it. */
const CALLS_MAX = 1_000;

interface Failed {
  readonly line: number;
  readonly error: unknown;
}

/** Skips blank lines. `start` throws for an invalid line. Returns the number of calls. */
export async function callPerLine(
  interrupt: AbortSignal,
  start: (text: string) => Promise<unknown>,
  onProgress: (done: number) => void,
): Promise<number> {
  let read = 0;
  let done = 0;
  const callAll = async (lines: readonly Uint8Array[]): Promise<Failed[]> => {
    const calls: Promise<Failed | undefined>[] = [];
    for (const bytes of lines) {
      const line = ++read;
      try {
        const text = decodeText(bytes, "standard input").replace(/\r$/, "");
        if (text.trim() === "") continue;
        const succeeded = (): undefined => void done++;
        calls.push(start(text).then(succeeded, (error: unknown) => ({ line, error })));
      } catch (error) {
        calls.push(Promise.resolve({ line, error }));
        break;
      }
    }
    return (await Promise.all(calls)).filter((each) => each !== undefined);
  };

  let failures: readonly Failed[] = [];
  try {
    for await (const lines of readLines(interrupt)) {
      for (let at = 0; at < lines.length && failures.length === 0; at += CALLS_MAX) {
        failures = await callAll(lines.slice(at, at + CALLS_MAX));
        onProgress(done);
      }
      if (failures.length > 0) break;
    }
  } catch (error) {
    failures = [{ line: read + 1, error }];
  }
  const [first] = failures;
  if (first === undefined) return done;
  throw errorOf(first, failures, done);
}

function errorOf({ line, error }: Failed, failures: readonly Failed[], done: number): unknown {
  if (!QuorateError.is(error)) return error;
  const others = plural(done, "other line was", "other lines were");
  const what = `line ${line}: ${error.failure.what}; ${others} done`;
  const isDefinite = failures.every(
    (each) => QuorateError.is(each.error) && each.error.outcome === "definite",
  );
  const outcome = done === 0 && isDefinite ? "definite" : "indefinite";
  return new QuorateError({ ...error.failure, what, outcome }, error);
}
