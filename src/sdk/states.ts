/** Merges changes of the network connection and of the session into one stream of states. */
import type { Keyspace, WireState } from "../contract/keyspace.ts";
import { onAbort } from "../base/ports/on-abort.ts";

/**
 * The state of a connection. `resumed` follows `suspended` if the session survived. `lost` means
 * that the session and everything that it held are gone. The next call then opens a new session.
 */
export type ConnectionState = "connected" | "suspended" | "resumed" | "lost";

/**
 * Yields the current state and then each change, until the connection is closed or `signal` aborts.
 * States are buffered, so a slow reader sees all of them in order.
 */
export async function* states(
  keyspace: Keyspace,
  onLost: (listener: () => void) => () => void,
  signal: AbortSignal | undefined,
): AsyncGenerator<ConnectionState, void> {
  const queue: (ConnectionState | "closed")[] = [];
  let last: ConnectionState | "closed" | undefined;
  let lastWire: WireState | undefined;
  let wake = (): void => {};
  const push = (state: ConnectionState | "closed"): void => {
    if (state === last) return;
    last = state;
    queue.push(state);
    wake();
  };
  const stops = [
    keyspace.observe((wire) => {
      if (wire !== lastWire) push(wire === "connected" && last === "suspended" ? "resumed" : wire);
      lastWire = wire;
    }),
    onLost(() => push("lost")),
    onAbort(signal, () => wake()),
  ];
  try {
    for (;;) {
      const state = queue.shift();
      if (state === "closed") return;
      if (state !== undefined) yield state;
      if (signal?.aborted === true) return;
      if (queue.length > 0) continue;
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    }
  } finally {
    for (const stop of stops) stop();
  }
}
