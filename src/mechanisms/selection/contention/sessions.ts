/**
 * Waiting longer than a session lasts. While somebody waits it holds nothing, so the loss of its session takes only its place
 * in the queue: it opens another session and queues again.
 */
import type { Session } from "../../../contract/layer.ts";
import { CallTime } from "../../kit/call-time.ts";
import type { Contended } from "./contended.ts";
import type { QueueingOptions } from "./wait-loop.ts";
import { withObjectName } from "../../kit/object.ts";

/**
 * Calls `queue` with the connection's session, and again with the next one if it fails because that session was lost, until
 * the time of the call is over. `waitMs`: if the options have none.
 */
export async function inSessions<T>(
  on: Pick<Contended, "layer" | "object">,
  options: QueueingOptions,
  queue: (session: Session, time: CallTime) => Promise<T>,
  waitMs = 0,
): Promise<T> {
  const { layer } = on;
  const { signal } = options;
  const time = new CallTime(layer.clock, options, waitMs);
  for (;;) {
    const session = await withObjectName(on, layer.session(signal, time.answerMs));
    try {
      return await queue(session, time);
    } catch (error) {
      const isOver = time.waitMs <= 0 || signal?.aborted === true;
      if (isOver || layer.closing.aborted || !session.signal.aborted) throw error;
    }
  }
}
