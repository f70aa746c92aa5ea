/** Decodes the results of the script (`lua/commands.ts`) for `commands/commands.ts`. */
import { fromArray, text, type Bytes } from "../../base/bytes.ts";
import { failure, type Failure } from "../../base/errors.ts";
import type { RedisReply } from "../../base/ports/redis.ts";
import {
  entryKeyUnder,
  isEntryKey,
  mayHoldEntries,
} from "../../mechanisms/aggregation/limit/entry.ts";
import type { Command, Result } from "../commands/commands.ts";
import type { Dialect, Row } from "../commands/dialect.ts";
import { noRoom } from "./errors.ts";
import { NO_ROOM, SCANNED_MAX, TOO_MANY_KEYS } from "./lua/checks.ts";

export type List = readonly RedisReply[];

export const DIALECT: Dialect = {
  name: "Redis",
  // The script compares keys byte by byte, and stores each one twice.
  keyBytesMax: 16 << 10,
  isUnversioned: (key, end) => isEntryKey(end === undefined ? key : entryKeyUnder(key)),
  mayHoldUnversioned: mayHoldEntries,
  encode: (bytes) => bytes,
  encodeValue: (bytes) => bytes,
  decode: (encoded) => encoded as Bytes,
};

const SPACE = 0x20;

export function bytesOf(reply: RedisReply | undefined): Bytes {
  return fromArray(reply as Uint8Array);
}

/** Decodes a stored row. Its format is `<created> <modified> <version> <lease id> <value>`. */
export function rowOf(key: Bytes, reply: RedisReply | undefined): Row {
  const row = reply as Uint8Array;
  let at = 0;
  const number = (): number => {
    let value = 0;
    for (; at < row.length && row[at] !== SPACE; at++)
      value = 10 * value + (row[at] as number) - 48;
    at++;
    return value;
  };
  const [created, modified, version] = [number(), number(), number()];
  const end = row.indexOf(SPACE, at);
  return [key, fromArray(row, end + 1), created, modified, version, fromArray(row, at, end)];
}

/** Converts a list of key, row, key, row and so on. */
export function mapPairs<T>(
  list: RedisReply | undefined,
  convert: (key: Bytes, row: RedisReply) => T,
): T[] {
  const pairs = list as List;
  const result: T[] = [];
  for (let at = 0; at < pairs.length; at += 2)
    result.push(convert(bytesOf(pairs[at]), pairs[at + 1] as RedisReply));
  return result;
}

const rowsOf = (list: RedisReply | undefined): Row[] => mapPairs(list, rowOf);

/** For each step that answers with a list: its answer in the form that the SQL functions give. */
const ANSWERS: Readonly<Record<string, (answer: List) => unknown>> = {
  get: rowsOf,
  write: rowsOf,
  clear: rowsOf,
  scan: ([rows, count, next]) => ({ rows: rowsOf(rows), count, next: next && bytesOf(next) }),
  changes: ([upTo, changes]) => ({
    upTo,
    changes: (changes as List[]).map(([revision, name, after, before]) => {
      const key = bytesOf(name);
      return [revision, key, after && rowOf(key, after), before && rowOf(key, before)];
    }),
  }),
  leases: (ids) => ids.map(bytesOf).filter((id) => id !== ""),
  lease: ([ttlMs, grantedTtlMs, keys]) => ({
    ttlMs,
    grantedTtlMs,
    keys: (keys as List).map(bytesOf),
  }),
  status: statusOf,
};

export function statusOf(answer: List): object {
  const [compactRevision, tokenBase, time, leases, keys, bytes, version, executor] = answer;
  return {
    ...{ compactRevision, tokenBase, time, leases, keys, bytes, version: bytesOf(version) },
    ...(executor !== null && { executor: text(bytesOf(executor)) }),
  };
}

export function resultOf(command: Command, reply: RedisReply, label: string): Result | null {
  if (reply === null) return null;
  const [revision, held, answers] = reply as [number, number | List, number | List];
  if (held === NO_ROOM) return { failure: noRoom(label) };
  if (held === TOO_MANY_KEYS) return { failure: tooManyKeys() };
  if (typeof held === "number") return { revision, unmet: held, compacted: answers as number };
  return {
    revision,
    held: held.map((each) => each === 1),
    answers: (answers as List).map((answer, at) => {
      const decode = ANSWERS[command.steps[at]?.["do"] as string];
      return answer === null || decode === undefined ? answer : decode(answer as List);
    }),
  };
}

function tooManyKeys(): Failure {
  return failure("TOO_LARGE", {
    object: "request",
    what: `compares, reads or deletes more than ${SCANNED_MAX} keys, which would block Redis`,
    remedy: "Work page by page. Outside a transaction, a range of any size can be read.",
  });
}
