/**
 * A process that moves money between two databases and runs recovery, until it is killed. It prints
 * one line for each transfer that has ended: its outcome and its id.
 */
import { randomInt, randomUUID } from "node:crypto";
import { connect, QuorateError } from "../../../../src/sdk/index.ts";
import { ACCOUNTS, openBank, transfer } from "./bank.ts";

const [store = "", east = "", west = ""] = process.argv.slice(2);
const { bank } = openBank(await connect(store), { east, west });
void bank.keepRecovering({ everyMs: 10 });
process.stdin.resume().once("close", () => process.exit());

async function keepTransferring(): Promise<void> {
  for (;;) {
    const id = randomUUID();
    const work = transfer(id, randomInt(ACCOUNTS), randomInt(ACCOUNTS), randomInt(-50, 50));
    // Some limits are so short that recovery races with a living coordinator.
    const timeoutMs = randomInt(4) === 0 ? randomInt(1, 60) : 400;
    const outcome = await bank.run(work, { timeoutMs }).then(
      ({ ok }) => (ok ? "committed" : "aborted"),
      (error: unknown) => {
        if (!QuorateError.is(error)) throw error;
        return error.outcome === "definite" ? "aborted" : "unknown";
      },
    );
    console.log(outcome, id);
  }
}

await Promise.all(Array.from({ length: 3 }, keepTransferring));
