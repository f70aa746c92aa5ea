/**
 * The forms of `lock`, `semaphore` and `elect` that need no session: `list` and `NAME METHOD`.
 *
 * Invariants:
 * - I1 A word before `--` is never run as a program.
 * - I2 A word after `--` is never read as a method or as `list`.
 * - I3 `lock NAME -- COMMAND` does not load the methods of the primitives.
 */
import { must } from "../../base/assert.ts";
import { fail } from "../../base/errors.ts";
import type { Context } from "../context.ts";
import type { ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";

const HOLDER_FLAGS = ["hold", "kill-after-ms", "observe", "events"];
const METHOD_FLAGS = ["reason", "starts-with", "limit", "after"];

/** Runs `list` or a method. Returns undefined if the operands ask for neither. Throws INVALID. */
export async function runMethodForm(
  command: "lock" | "semaphore" | "elect",
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode | undefined> {
  const afterSeparator = flags.integer("after-separator");
  const [name, word] = operands.slice(0, Math.max(0, operands.length - (afterSeparator ?? 0)));
  const isList = name === "list" && afterSeparator === undefined && !flags.on("observe");
  const invalid = (what: string, remedy: string): Error =>
    fail("INVALID", { object: command, what, remedy });

  if (word !== undefined || isList) {
    const { apis } = await import("../../mechanisms/apis.ts");
    const { callsOf } = await import("../methods/fields.ts");
    const { createHandler } = await import("./primitive.ts");
    const kind = command === "elect" ? "election" : command;
    const api = must(
      apis.find(({ descriptor }) => descriptor.name === kind),
      "the kind has methods",
    );
    const words = ["explain", ...callsOf(api).keys()];
    if (word === undefined || words.includes(word))
      return await createHandler(api, HOLDER_FLAGS)(context, operands, flags);
    if (command !== "elect" || Object.hasOwn(api.sdkOnly ?? {}, word)) {
      const form = `quorate ${command} NAME -- ${command === "elect" ? "VALUE" : "COMMAND"}`;
      const remedy = `Use ${words.join(", ")}, or write ${form}.`;
      throw invalid(`has no method ${JSON.stringify(word)}`, remedy);
    }
    if (isList)
      throw invalid("list takes no values", "To use the name list, write quorate elect -- list.");
  }
  const extra = METHOD_FLAGS.find((each) => flags.has(each));
  if (extra !== undefined) throw invalid(`takes --${extra} only with a method`, "Leave it out.");
  return undefined;
}
