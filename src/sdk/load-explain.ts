/**
 * Loads `explain`, `list` and `find` on first use, because they import the descriptors of all primitives. A
 * simulation loads them in advance, because the timing of a dynamic import is not deterministic.
 */
import type { explain } from "../mechanisms/explain.ts";
import type { find } from "../mechanisms/find.ts";
import type { listObjects } from "../mechanisms/list-objects.ts";

interface Loaded {
  readonly explain: typeof explain;
  readonly find: typeof find;
  readonly listObjects: typeof listObjects;
}

let loaded: Loaded | undefined;

export async function loadExplain(): Promise<Loaded> {
  return (loaded ??= {
    explain: (await import("../mechanisms/explain.ts")).explain,
    find: (await import("../mechanisms/find.ts")).find,
    listObjects: (await import("../mechanisms/list-objects.ts")).listObjects,
  });
}
