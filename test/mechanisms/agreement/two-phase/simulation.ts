/**
 * Simulates two-phase commit while coordinators, recovering processes and servers are killed, paused
 * and partitioned. The participants are slow, refuse work, and lose requests and replies.
 */
import assert from "node:assert/strict";
import { QuorateError } from "../../../../src/base/errors.ts";
import { twoPhase } from "../../../../src/mechanisms/agreement/two-phase/two-phase.ts";
import { simulate } from "../../../../src/testing/index.ts";
import { disturb } from "../../disturb.ts";
import { MemoryParticipant } from "./participant.ts";
import { type Wrap, wrapped } from "../../../support/wrapped.ts";

const TIMEOUT_MS = 1_000;
/** The longest delay of a request to a participant, or of its reply. */
const SLOWEST_MS = 2_000;
/** Recovery gets this long after the last coordinator. A request that hangs takes 10 s of it. */
const RECOVERY_MS = 15_000;

type Outcome = "committed" | "aborted" | "unknown";

/** Runs one seed, and counts what callers were told. Throws `SimulationError` for a violation. */
export async function simulateTwoPhase(seed: number, bug?: Wrap): Promise<Record<Outcome, number>> {
  const outcomes = { committed: 0, aborted: 0, unknown: 0 };
  await simulate({ seed, faultsMs: 10_000, smallerRuns: 0 }, (world) => {
    const [a, b, c] = [new MemoryParticipant(), new MemoryParticipant(), new MemoryParticipant()];
    const participants = { a, b, c };
    for (const each of [a, b, c])
      each.before = each.after = async () => {
        const isSlow = Math.random() < 0.03;
        await world.sleep(Math.random() * (isSlow && !world.calm.aborted ? SLOWEST_MS : 40));
        if (Math.random() < 0.03 && !world.calm.aborted) throw new Error("the connection broke");
      };
    const isPrepared = (): boolean => [a, b, c].some(({ held }) => held.size > 0);
    const transactions: { readonly names: readonly string[]; outcome: Outcome }[] = [];
    const coordinators = ["p", "q", "r"].map((name) =>
      world.process(name, async ({ q, calm }) => {
        const bank = twoPhase(wrapped(q, bug), "bank", { participants });
        const loop = async (): Promise<void> => {
          for (; !calm.aborted; await world.sleep(Math.random() * 100)) {
            const skipped = Math.floor(Math.random() * 4);
            const names = Object.keys(participants).filter((_, at) => at !== skipped);
            const transaction = { names, outcome: "unknown" as Outcome };
            const label = String(transactions.push(transaction) - 1);
            const work = Object.fromEntries(names.map((each) => [each, label]));
            try {
              const { ok } = await bank.run(work, {
                timeoutMs: TIMEOUT_MS * (0.05 + Math.random() ** 2),
              });
              transaction.outcome = ok ? "committed" : "aborted";
            } catch (error) {
              if (!QuorateError.is(error)) throw error;
              if (error.outcome === "definite") transaction.outcome = "aborted";
            }
          }
        };
        await Promise.all([loop(), loop()]);
      }),
    );
    let areDone = false;
    void Promise.all(coordinators.map(({ done }) => done)).then(() => (areDone = true));
    for (const name of ["x", "y"])
      world.process(name, async ({ q }) => {
        const bank = twoPhase(wrapped(q, bug), "bank", { participants });
        const stop = new AbortController();
        const recovering = bank.keepRecovering({ signal: stop.signal, everyMs: 100 });
        while (!areDone) await world.sleep(500);
        // A prepare can still be on its way.
        await world.sleep(SLOWEST_MS);
        const endMs = world.elapsedMs + RECOVERY_MS;
        while (world.elapsedMs < endMs && (isPrepared() || (await bank.explain()).oldest))
          await world.sleep(500);
        stop.abort();
        await recovering;
        for await (const { id, state } of bank.list()) world.expect(false, `${id} stays ${state}`);
      });
    disturb(world, ["p", "q", "r", "x", "y"]);
    world.check("every transaction commits everywhere or nowhere, as its caller was told", () => {
      for (const [label, { names, outcome }] of transactions.entries()) {
        outcomes[outcome]++;
        const at = Object.entries(participants)
          .filter(([, { committed }]) => committed.includes(String(label)))
          .map(([name]) => name);
        const isCommitted = outcome === "unknown" ? at.length > 0 : outcome === "committed";
        const what = `transaction ${label} of ${names.join()} is ${outcome}, and committed at [${at.join()}]`;
        assert.equal(at.join(), isCommitted ? names.join() : "", what);
      }
    });
    world.check("nothing stays prepared", () => !isPrepared());
  });
  return outcomes;
}
