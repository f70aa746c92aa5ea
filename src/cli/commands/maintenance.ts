/**
 * `quorate compact` and `quorate alarm list|clear`: the commands for recovering a running server
 * whose store is full.
 */
import { ALARM_KINDS, type AlarmKind } from "../../contract/requests.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { type Flags, parseInteger } from "../flags.ts";
import { callOptions, type Context, withKeyspace } from "../context.ts";

export async function compact(
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const given = operands[0] === undefined ? undefined : parseInteger("revision", operands[0], 1);
  if ((given === undefined) !== flags.on("all"))
    throw fail("INVALID", {
      object: "compact",
      what: given === undefined ? "has no revision" : "has a revision and --all",
      remedy: "Give the revision before which history is deleted, or --all to delete all of it.",
    });
  return await withKeyspace(context, async (keyspace) => {
    const options = callOptions(context);
    const revision = given ?? (await keyspace.call({ kind: "status" }, options)).revision;
    try {
      await keyspace.call({ kind: "compact", revision, physical: true }, options);
    } catch (error) {
      // With --all, COMPACTED only means that nothing was written since the last compaction.
      if (given !== undefined || !QuorateError.is(error, "COMPACTED")) throw error;
    }
    if (context.terminal.format === "json") context.terminal.json({ compactRevision: revision });
    else context.terminal.line(`compacted to revision ${revision}`);
    return EXIT.ok;
  });
}

export async function list(context: Context): Promise<ExitCode> {
  return await alarm(context, "get", undefined);
}

export async function clear(context: Context, [word = ""]: readonly string[]): Promise<ExitCode> {
  const given = word.toUpperCase();
  const kind = ALARM_KINDS.find((each) => each === given);
  if (kind === undefined) {
    const what = `${JSON.stringify(word)} is not an alarm`;
    throw fail("INVALID", {
      object: "kind",
      what,
      remedy: `Give one of ${ALARM_KINDS.join(", ")}.`,
    });
  }
  return await alarm(context, "deactivate", kind);
}

async function alarm(
  context: Context,
  action: "get" | "deactivate",
  kind: AlarmKind | undefined,
): Promise<ExitCode> {
  return await withKeyspace(context, async (keyspace) => {
    const request = { kind: "alarm", action, alarm: kind } as const;
    const { alarms } = await keyspace.call(request, callOptions(context));
    if (context.terminal.format === "json") context.terminal.json({ alarms });
    else context.terminal.line(alarms.length === 0 ? "no alarms" : alarms.join("\n"));
    return EXIT.ok;
  });
}
