/**
 * The watchdog for `fixture.ts`. Waits for standard input to close, then cleans up the given
 * directory.
 */
import { clear } from "./fixture.ts";

const directory = process.argv[2];
if (directory === undefined) throw new Error("the directory argument is missing");
process.stdin.resume();
process.stdin.once("end", () => void clear(directory));
