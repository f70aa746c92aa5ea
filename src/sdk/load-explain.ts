/**
 * Loads `explain` on first use, because it imports the descriptors of all primitives. A simulation
 * loads it in advance, because the timing of a dynamic import is not deterministic.
 */
import type { explain } from "../mechanisms/explain.ts";

let loaded: { readonly explain: typeof explain } | undefined;

export async function loadExplain(): Promise<{ readonly explain: typeof explain }> {
  return (loaded ??= await import("../mechanisms/explain.ts"));
}
