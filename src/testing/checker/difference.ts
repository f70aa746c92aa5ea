/**
 * Finds the first difference between a recorded result and the model's result.
 *
 * `revision` fields are ignored, because keyspace-order.ts checks the revision of each top-level
 * result. Results nested in a transaction either omit the field or repeat the top-level value.
 */
import { type Bytes, printable, utf8 } from "../../base/bytes.ts";

/** Describes the first difference, or returns undefined if the values match. */
export function firstDifference(actual: unknown, expected: unknown, path = ""): string | undefined {
  if (actual === expected) return undefined;
  if (!isObject(actual) || !isObject(expected))
    return `${path === "" ? "the value" : path.replace(/^\./, "")} is ${formatValue(actual)} and must be ${formatValue(expected)}`;
  const isList = Array.isArray(expected);
  for (const name in expected) {
    if (!isCompared(name) || actual[name] === expected[name]) continue;
    const found = firstDifference(
      actual[name],
      expected[name],
      isList ? `${path}[${name}]` : `${path}.${name}`,
    );
    if (found !== undefined) return found;
  }
  for (const name in actual) {
    if (!isCompared(name) || name in expected || actual[name] === undefined) continue;
    return firstDifference(
      actual[name],
      undefined,
      isList ? `${path}[${name}]` : `${path}.${name}`,
    );
  }
  return undefined;
}

function isCompared(name: string): boolean {
  return name !== "kind" && name !== "revision";
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}

/** Formats a value for a message. */
export function formatValue(value: unknown): string {
  if (value === undefined) return "absent";
  if (typeof value === "string") return `"${printable(value as Bytes)}"`;
  if (typeof value === "bigint") return BigInt.asUintN(64, value).toString(16);
  if (!isObject(value)) return JSON.stringify(value);
  const { key, modRevision, value: held } = value;
  if (typeof key === "string")
    return `${formatValue(key)} = ${formatValue(held)} at revision ${String(modRevision)}`;
  return printable(
    utf8(
      JSON.stringify(value, (_, each: unknown) =>
        typeof each === "bigint" ? each.toString(16) : each,
      ),
    ),
  );
}
