/**
 * Waits until the staged calls of an object have run. It ignores the rows that were inserted after its
 * first read. Otherwise steady traffic would keep it waiting forever.
 *
 * Cost: one read if nothing is staged. All objects share its round trip.
 */
import { QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import type { Mover } from "./mover.ts";

const PAUSES = { minMs: 4, maxMs: 50 };

/** `ask` executes the read-only step, and returns its answer. */
export async function pollStaged(
  ports: ConstructorParameters<typeof Backoff>[0],
  mover: Mover,
  ask: (upTo: unknown) => Promise<unknown>,
  isWanted: () => boolean,
): Promise<void> {
  const backoff = new Backoff(ports, PAUSES);
  for (let upTo: unknown; isWanted(); await backoff.pause()) {
    try {
      upTo = await ask(upTo);
    } catch (error) {
      // Each waiter has a timeout of its own.
      if (!QuorateError.is(error, "TIMEOUT")) throw error;
    }
    if (upTo === null) return;
    mover.wake();
  }
}
