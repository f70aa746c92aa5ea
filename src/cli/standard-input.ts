/** Reads standard input. Input beyond the limit is refused as soon as that much has arrived. */
import { fstatSync } from "node:fs";
import { addAbortSignal } from "node:stream";
import { fail, type QuorateError } from "../base/errors.ts";

/** No request can carry more. */
const BYTES_MAX = 4 << 20;
const NEWLINE = 0x0a;

/** False if standard input is a terminal or `/dev/null`, so that nobody has supplied any. */
export function hasInput(): boolean {
  return !fstatSync(process.stdin.fd).isCharacterDevice();
}

/** Reads standard input to its end. Throws TOO_LARGE. */
export async function readInput(): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of process.stdin as AsyncIterable<Uint8Array>) {
    chunks.push(chunk);
    length += chunk.length;
    if (length > BYTES_MAX) throw tooLarge("Store large data elsewhere, and keep its address.");
  }
  return Buffer.concat(chunks);
}

/** Yields the lines that each chunk completes, without their `\n`. Throws TOO_LARGE or ABORTED. */
export async function* readLines(interrupt: AbortSignal): AsyncGenerator<Uint8Array[], void> {
  let rest = Buffer.alloc(0);
  try {
    for await (const chunk of addAbortSignal(interrupt, process.stdin) as AsyncIterable<Buffer>) {
      const lines: Uint8Array[] = [];
      const searchFrom = rest.length;
      rest = Buffer.concat([rest, chunk]);
      for (let end = rest.indexOf(NEWLINE, searchFrom); end >= 0; end = rest.indexOf(NEWLINE)) {
        lines.push(rest.subarray(0, end));
        rest = rest.subarray(end + 1);
      }
      yield lines;
      if (rest.length > BYTES_MAX)
        throw tooLarge(
          "Write one value on each line. For a JSON list, pipe it through jq -c '.[]'.",
        );
    }
  } catch (error) {
    if (!interrupt.aborted) throw error;
    const remedy = "The lines that were read are done.";
    throw fail("ABORTED", { object: "standard input", what: "was interrupted", remedy }, error);
  }
  yield [rest];
}

function tooLarge(remedy: string): QuorateError {
  const what = `has more than ${BYTES_MAX >> 20} MiB`;
  return fail("TOO_LARGE", { object: "standard input", what, remedy });
}
