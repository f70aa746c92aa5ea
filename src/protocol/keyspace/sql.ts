/** Performs a call of `SqlSupport` for a client over HTTP, within the caller's namespace. */
import type { Bytes } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { JoinOptions } from "../../contract/sql.ts";
import { idOfNamespace } from "../../mechanisms/kit/values/fingerprint.ts";
import { readArguments } from "../../mechanisms/kit/records/procedure.ts";
import * as is from "../../mechanisms/kit/records/schema.ts";
import { SQL_CALL, type SqlCall } from "../../wire/http/messages.ts";
import { type Grant, requireWrite } from "../access.ts";

const bytes = is.bytes as is.Schema<Bytes>;
const key = is.key as is.Schema<Bytes>;
const of = is.struct<JoinOptions>({
  prefix: bytes,
  object: is.text,
  onlyUrgent: is.optional(is.flag),
  onlyFirst: is.optional(is.count),
  scope: is.optional(is.shape({ lane: is.optional(bytes), marks: is.list(bytes, 1_000) })),
});
const sqlCall = is.variants<SqlCall, "do">(
  "do",
  {},
  {
    awaitStaged: { of: is.optional(of) },
    refusals: { of },
    peek: { of, keys: is.where(is.list(key, 3), "1 to 3 keys", (keys) => keys.length > 0) },
    last: { key },
    raise: { key, token: is.count, holder: is.text },
    clear: { key },
  },
);

export async function performSql(
  grant: Grant,
  args: unknown,
  options: CallOptions,
): Promise<unknown> {
  const call = readArguments(SQL_CALL, sqlCall, args);
  const { keyspace, prefix, sha256 } = grant.commitment;
  const sql = await keyspace.sql?.(options);
  const guards = sql?.guardTable;
  if (sql === undefined || guards === undefined) {
    const what = "no longer has the SQL backend that it had when this client connected";
    throw fail("CONFIG", { object: "the handler", what, remedy: "Connect again." });
  }
  const within = (key: Bytes): Bytes => (prefix + key) as Bytes;
  const own = (given: JoinOptions): JoinOptions => ({ ...given, prefix: within(given.prefix) });
  switch (call.do) {
    case "awaitStaged":
      return await sql.awaitStaged(options, call.of && own(call.of));
    case "refusals":
      return await sql.refusals(own(call.of), options);
    case "peek": {
      const found = await sql.peek(own(call.of), call.keys, options);
      if (found === undefined) return undefined;
      const namespaceId = idOfNamespace(found, own(call.of).prefix, sha256);
      // Hide the store's id, because a caller could derive the ids of other namespaces from it.
      return {
        values: found.values.map((each) => each ?? null),
        now: found.now,
        storeId: "",
        namespaceId,
      };
    }
    case "last":
      return await guards.last(within(call.key), options);
    case "raise":
      requireWrite(grant, "admit");
      return await guards.raise(within(call.key), call, options);
    case "clear":
      requireWrite(grant, "delete");
      return await guards.clear(within(call.key), options);
  }
}
