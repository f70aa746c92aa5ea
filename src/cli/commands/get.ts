/**
 * `quorate get` and `quorate range` read keys with one range request, which is linearizable by
 * default. They exit with 1 if no key matches.
 */
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { type KeyRange, keyRange } from "../key-range.ts";
import type { Bytes } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import {
  OPEN_END,
  type RangeRequest,
  type RangeResponse,
  type SortTarget,
} from "../../contract/requests.ts";
import { argumentBytes, hex, jsonBytes, jsonKeyValue, escapeBytes, table } from "../output.ts";
import { callOptions, type Context, withKeyspace } from "../context.ts";

export async function run(
  context: Context,
  [key = ""]: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  return await read(context, keyRange(key, flags), flags, undefined);
}

/**
 * Reads the keys in [FROM, TO) in the requested order. Without TO, the range has no upper bound.
 */
export async function range(
  context: Context,
  operands: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const bytes = (at: number): Bytes => argumentBytes(operands[at] ?? "", flags.on("escapes"));
  // Keys cannot be empty, so the smallest key is a single zero byte.
  const key = operands[0] === undefined || operands[0] === "" ? OPEN_END : bytes(0);
  const end = operands[1] === undefined ? OPEN_END : bytes(1);
  return await read(context, { key, end }, flags, sortOf(flags));
}

const TARGETS: readonly SortTarget[] = ["key", "version", "create", "mod", "value"];

function sortOf(flags: Flags): RangeRequest["sort"] {
  const target = TARGETS.find((each) => each === (flags.text("sort-by") ?? "key"));
  if (target === undefined) {
    const what = `${JSON.stringify(flags.text("sort-by"))} is not a sort key`;
    throw fail("INVALID", { object: "--sort-by", what, remedy: `Give ${TARGETS.join(", ")}.` });
  }
  return { target, order: flags.on("descend") ? "descend" : "ascend" };
}

async function read(
  context: Context,
  range: KeyRange,
  flags: Flags,
  sort: RangeRequest["sort"],
): Promise<ExitCode> {
  const revision = flags.integer("rev", 1);
  const limit = flags.integer("limit", 1);
  return await withKeyspace(context, async (keyspace) => {
    const reply = await keyspace.call(
      {
        kind: "range",
        ...range,
        revision,
        limit,
        sort,
        minModRevision: flags.integer("min-mod-rev"),
        maxModRevision: flags.integer("max-mod-rev"),
        minCreateRevision: flags.integer("min-create-rev"),
        maxCreateRevision: flags.integer("max-create-rev"),
        keysOnly: flags.on("keys-only"),
        countOnly: flags.on("count-only"),
        consistency: flags.on("serializable") ? "serializable" : "linearizable",
      },
      callOptions(context),
    );
    await print(context, reply, flags);
    return reply.count === 0 ? EXIT.no : EXIT.ok;
  });
}

async function print(context: Context, reply: RangeResponse, flags: Flags): Promise<void> {
  const { terminal } = context;
  if (flags.on("raw")) {
    for (const kv of reply.kvs) terminal.raw(kv.value);
    return;
  }
  if (terminal.format === "json") {
    const { revision, count, more } = reply;
    const keysOnly = flags.on("keys-only");
    const kvs = reply.kvs.map((kv) => (keysOnly ? { key: jsonBytes(kv.key) } : jsonKeyValue(kv)));
    terminal.json({ revision, count, more, kvs });
    return;
  }
  if (flags.on("count-only")) return terminal.line(String(reply.count));
  if (flags.on("keys-only")) {
    for (const kv of reply.kvs) terminal.line(escapeBytes(kv.key));
  } else if (reply.kvs.length > 0) {
    const rows = reply.kvs.map((kv) => [
      escapeBytes(kv.key),
      escapeBytes(kv.value),
      String(kv.modRevision),
      String(kv.version),
      kv.lease === 0n ? "-" : hex(kv.lease),
    ]);
    terminal.line(await table(["KEY", "VALUE", "REVISION", "VERSION", "LEASE"], rows));
  } else {
    terminal.note(`not found (revision ${reply.revision})`);
  }
  if (reply.more) terminal.note(`${reply.count} keys in total; raise --limit to see more`);
}
