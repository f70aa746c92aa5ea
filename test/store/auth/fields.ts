/**
 * Finds the fields of a protobuf message that can name a key or a lease. The fields come from the
 * schema, so a new field fails the test until the authorisation matrix covers it.
 */
import type { Message } from "../../../src/wire/protobuf.ts";

/**
 * Matches the protobuf fields that have the type of a key or an id, but do not refer to a key.
 * These are values, compare operands and member ids.
 */
const NON_KEY_FIELDS = /(^|\.)value$|(^|\.)compare\.lease$|(^|\.)(memberId|targetId)$/;
/** Maximum nesting depth. Deeper transactions behave like those at the second level. */
const TXNS_MAX = 2;

/** Returns the paths of all fields of `message` that can name a key or a lease. */
export function keyFields(
  message: Message<object>,
  path = "",
  within: Message<object>[] = [],
): string[] {
  if (within.filter((each) => each === message).length >= TXNS_MAX) return [];
  return message.fields.flatMap(([name, field]) => {
    const own = path === "" ? name : `${path}.${name}`;
    if (field.message !== undefined) return keyFields(field.message, own, [...within, message]);
    const names = (field.type === "bytes" || field.type === "big64") && !NON_KEY_FIELDS.test(own);
    return names ? [own] : [];
  });
}

/** Returns the paths of the fields that are set in `value`. */
export function usedFields(message: Message<object>, value: object, path = ""): string[] {
  return message.fields.flatMap(([name, field]) => {
    const own = path === "" ? name : `${path}.${name}`;
    const given = (value as Readonly<Record<string, unknown>>)[name];
    const each = (field.repeated ? (given ?? []) : [given]) as readonly unknown[];
    return each.flatMap((one) => {
      if (one === undefined) return [];
      const inner = field.message;
      if (inner !== undefined) return usedFields(inner, one as object, own);
      return one === field.zero || one === "" ? [] : [own];
    });
  });
}
