/** Takes numbers and ids until it is killed. It prints each key before it asks for its number. */
import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, QuorateError } from "../../../../src/sdk/index.ts";
import { FLAKES } from "./ledger.ts";

const [url, file] = [process.argv[2], Number(process.argv[3])];
const q = await connect(url);
/** Writes to a file, because a killed process loses what waits for a pipe. */
const print = (...line: readonly unknown[]): void => void writeSync(file, `${line.join(" ")}\n`);

async function repeat(step: () => Promise<void>): Promise<never> {
  for (; ; await sleep(2))
    await step().catch((error: unknown) => {
      if (!QuorateError.is(error)) throw error;
    });
}

async function issue(): Promise<void> {
  const key = crypto.randomUUID();
  print("asked", key);
  print("issued", key, (await q.sequence("invoices").next(key)).number);
}

await Promise.all([
  ...[issue, issue, issue].map(repeat),
  repeat(async () => print("number", await q.blockSequence("b", { blockSize: 20 }).next())),
  repeat(async () => print("id", await q.snowflake("f", FLAKES).next(), process.pid)),
]);
