/** Sleeps for `ms` on the clock of the current simulated machine. */
export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, ms));
}
