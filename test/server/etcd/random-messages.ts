/** Generates messages of the etcd API. */
import type { Prng } from "../../../src/base/prng.ts";
import type { Field, Message } from "../../../src/wire/protobuf.ts";

/**
 * Returns a message with random field values. The values have the right types, but some are out of
 * range.
 */
export function randomMessage(message: Message<object>, random: Prng, depth: number): object {
  const out: Record<string, unknown> = {};
  for (const [name, field] of message.fields) {
    if (random.chance(1, 2)) continue;
    if (field.repeated)
      out[name] = Array.from({ length: random.below(3) }, () => randomValue(field, random, depth));
    else out[name] = randomValue(field, random, depth);
    if (out[name] === undefined) delete out[name];
  }
  return out;
}

const NUMBERS = [0, 1, -1, 2, 7, 1_000, Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER];

function randomValue(field: Field<unknown>, random: Prng, depth: number): unknown {
  const number = NUMBERS[random.below(NUMBERS.length)] ?? 0;
  switch (field.type) {
    case "bytes":
      return ["", "\0", "a", "a/", "b", "\u00ff\u00fe"][random.below(6)];
    case "string":
      return ["", "http://a:1", "é", "x".repeat(100)][random.below(4)];
    case "bool":
      return random.chance(1, 2);
    case "big64":
      return random.chance(1, 4) ? -(2n ** 63n) : BigInt(number);
    case "int32":
      return random.below(7) - 1;
    case "message":
      return depth === 0 || field.message === undefined
        ? {}
        : randomMessage(field.message, random, depth - 1);
    default:
      return number;
  }
}
