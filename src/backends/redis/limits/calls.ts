/** Turns a call of the procedure `take` into a command for the script of limits, and reads its reply. */
import { failure } from "../../../base/errors.ts";
import type { RedisReply } from "../../../base/ports/redis.ts";
import { BATCH_KEYS_MAX } from "../../../contract/procedure.ts";
import { isEntryKey } from "../../../mechanisms/aggregation/limit/entry.ts";
import {
  requireSweepable,
  type take,
  takeStep,
} from "../../../mechanisms/aggregation/limit/procedures.ts";
import { list } from "../../../mechanisms/kit/records/schema.ts";
import { Command, type Result } from "../../commands/commands.ts";
import { noRoom } from "../errors.ts";
import { NO_ROOM, TOO_MANY_KEYS } from "../lua/checks.ts";
import { DIALECT } from "../replies.ts";

const STEPS = list(takeStep, BATCH_KEYS_MAX);

/** Returns undefined unless `args` is valid and names only entries. The procedure handles the rest. */
export function takeCommand(args: unknown, namespace = ""): Command | undefined {
  const command = new Command(DIALECT);
  let count = 0;
  for (const step of STEPS.read(args) ?? []) {
    if ((count += step.keys.length) > BATCH_KEYS_MAX) return undefined;
    // A client over HTTP does not know its whole namespace.
    requireSweepable(namespace + step.prefix);
    const keys = step.keys.map((key) => namespace + key);
    if (!keys.every((key) => isEntryKey(key) && key.length <= DIALECT.keyBytesMax))
      return undefined;
    command.step("take", { ...step, keys });
  }
  return command.steps.length > 0 ? command : undefined;
}

/**
 * Each call has three bytes: `ok`, `refusedBy` and its number of policies. `delayMs` follows as a
 * double, and so does `taken` or `blockedMs`.
 * Each policy then has a length in one byte, and that many doubles.
 */
export function takeResult(reply: RedisReply, label: string): Result | null {
  if (reply === null) return null;
  if (reply === TOO_MANY_KEYS) {
    const [what, remedy] = [
      "has so many large entries that it would block Redis",
      "Send fewer calls.",
    ];
    return { failure: failure("TOO_LARGE", { object: "batch of a limit", what, remedy }) };
  }
  const { buffer, byteOffset, length } = reply as Uint8Array;
  const view = new DataView(buffer, byteOffset, length);
  const answers: ReturnType<typeof take.run>[number][] = [];
  let at = 0;
  const byte = (): number => view.getInt8(at++);
  const double = (): number => view.getFloat64((at += 8) - 8);
  while (at < length) {
    const ok = byte();
    if (ok === NO_ROOM) answers.push({ failure: noRoom(label) });
    else {
      const [refusedBy, policies] = [byte(), byte()];
      const result = [ok, double(), refusedBy, double()];
      for (let i = 0; i < policies; i++) {
        const count = byte();
        for (const end = result.push(count) + count; result.length < end;) result.push(double());
      }
      answers.push({ result });
    }
  }
  return { revision: 0, held: [], answers };
}
