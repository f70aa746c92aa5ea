/** Switches off Node's warning about a signal that has more than ten listeners. */
import { setMaxListeners } from "node:events";

export function allowManyListeners(signal: AbortSignal): void {
  setMaxListeners(0, signal);
}
