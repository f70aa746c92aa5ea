/** Loads a part of the server at its first use, because loading it would slow down every start. */
import { fail } from "../base/errors.ts";

/**
 * Returns a function that loads the part once. If that fails, `warn` gets the cause, and the function
 * throws UNAVAILABLE from then on: Node caches a failed import.
 */
export function onDemand<T>(
  part: string,
  warn: (message: string) => void,
  load: () => Promise<T>,
): () => Promise<T> {
  let loaded: Promise<T> | undefined;
  const refuse = (error: unknown): never => {
    const remedy = "Check that the package is completely installed, then restart the server.";
    // The cause has paths of this machine, so callers do not get it.
    warn(`cannot load ${part}: ${String(error)}. ${remedy}`);
    const what = `cannot load ${part}`;
    throw fail("UNAVAILABLE", { object: "server", what, remedy, outcome: "definite" });
  };
  return () => (loaded ??= load().catch(refuse));
}
