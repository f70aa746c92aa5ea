/**
 * The forms of `lock`, `semaphore` and `elect` that hold nothing: `list` and `NAME METHOD`.
 *
 * Invariants:
 * - I1 A word before `--` is never run as a program.
 * - I2 A word after `--` is never read as a method or as `list`.
 */
import { must } from "../../base/assert.ts";
import { fail } from "../../base/errors.ts";
import { descriptors } from "../../mechanisms/descriptors.ts";
import { flagOf, flagsOf, kebabCase, withoutHolding } from "../catalogue/primitives.ts";
import { type Context, withConnection } from "../context.ts";
import type { ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";

const FLAGS = [
  "hold",
  "wait-ms",
  "ttl-ms",
  "kill-after-ms",
  "label",
  "permits",
  "weight",
  "observe",
  "events",
  "reason",
];

/** Runs `list` or a method. Returns undefined if the operands ask for neither. Throws INVALID. */
export async function runMethodForm(
  command: "lock" | "semaphore" | "elect",
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode | undefined> {
  const kind = command === "elect" ? "election" : command;
  const full = must(
    descriptors.find((each) => each.name === kind),
    "the kind has a descriptor",
  );
  const descriptor = withoutHolding(full);
  const afterSeparator = flags.integer("after-separator");
  const [name, word] = operands.slice(0, Math.max(0, operands.length - (afterSeparator ?? 0)));
  const given = FLAGS.filter((each) => flags.on(each) || flags.text(each) !== undefined);
  const invalid = (what: string, remedy: string): Error =>
    fail("INVALID", { object: command, what, remedy });

  const method = Object.entries(descriptor.methods).find(([each]) => kebabCase(each) === word)?.[1];
  if (method !== undefined || word === "explain") {
    const taken = method === undefined ? [] : [...flagsOf(descriptor, method).keys()].map(flagOf);
    const extra = given.find((each) => !taken.includes(each));
    if (extra !== undefined) throw invalid(`${word} takes no --${extra}`, "Leave it out.");
    return await (await import("./primitive.ts")).createHandler(descriptor)(
      context,
      operands,
      flags,
    );
  }
  if (word !== undefined && (command !== "elect" || Object.hasOwn(full.methods, word))) {
    const known = [...Object.keys(descriptor.methods).map(kebabCase), "explain"].join(", ");
    const form = `quorate ${command} NAME -- ${command === "elect" ? "VALUE" : "COMMAND"}`;
    throw invalid(`has no method ${JSON.stringify(word)}`, `Use ${known}, or write ${form}.`);
  }
  if (given.includes("reason")) throw invalid("takes --reason only with revoke", "Leave it out.");
  if (name !== "list" || afterSeparator !== undefined || flags.on("observe")) return undefined;
  if (word !== undefined || given.length > 0)
    throw invalid(
      "list takes no values or flags",
      `To use the name list, write quorate ${command} -- list.`,
    );
  const { printKind } = await import("./explain.ts");
  return await withConnection(context, (q) => printKind(context, q, kind, {}));
}
