/** Puts a slow backend behind a send queue, to test in virtual time what a backlog does to a primitive. */
import { asFailure } from "../../src/base/errors.ts";
import type { Send } from "../../src/backends/send-queue/call.ts";
import { SendQueue } from "../../src/backends/send-queue/send-queue.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { wrapped } from "./wrapped.ts";

/** Returns a connection to the same store. Each request of a procedure takes `roundTripMs`. */
export function distant(on: OnCommitment, roundTripMs: number): OnCommitment {
  const { clock } = on.commitment;
  return wrapped(on, (inner) => {
    const queue = new SendQueue({ clock, label: inner.label, merges: true });
    const send: Send = (outgoing) => {
      outgoing.sent = true;
      clock.after(roundTripMs, () => {
        inner.call(outgoing.request).then(
          (response) => outgoing.done({ ok: true, response }),
          (error: unknown) => outgoing.done({ ok: false, failure: asFailure(error, inner.label) }),
        );
      });
      return () => {};
    };
    return { run: (procedure, args, options) => queue.run(procedure, args, options, send) };
  });
}
