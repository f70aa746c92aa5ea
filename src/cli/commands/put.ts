/**
 * `quorate put` writes one key in one request. The backend determines how durable the acknowledged
 * write is.
 */
import { fromArray } from "../../base/bytes.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { Flags } from "../flags.ts";
import { argumentBytes, jsonKeyValue, escapeBytes } from "../output.ts";
import { readInput } from "../standard-input.ts";
import { callOptions, type Context, withKeyspace } from "../context.ts";

export async function run(
  context: Context,
  [keyText = "", valueText = ""]: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const escapes = flags.on("escapes");
  const key = argumentBytes(keyText, escapes);
  const value =
    valueText === "-" ? fromArray(await readInput()) : argumentBytes(valueText, escapes);
  const lease = flags.id("lease");
  const use = async (keyspace: Keyspace): Promise<ExitCode> => {
    const reply = await keyspace.call(
      { kind: "put", key, value, lease, prevKv: flags.on("prev-kv") },
      callOptions(context),
    );
    if (context.terminal.format === "json") {
      const prevKv = reply.prevKv === undefined ? {} : { prevKv: jsonKeyValue(reply.prevKv) };
      context.terminal.json({ revision: reply.revision, ...prevKv });
    } else {
      context.terminal.line(`put at revision ${reply.revision}`);
      if (reply.prevKv !== undefined)
        context.terminal.line(`before: ${escapeBytes(reply.prevKv.value)}`);
    }
    return EXIT.ok;
  };
  return await withKeyspace(context, use, { creates: true });
}
