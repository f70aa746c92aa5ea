/** What the swarms share to check `q.find` and the `wait` of an explanation. */
import type { FoundItem } from "../../../src/sdk/index.ts";
import type { World } from "./world.ts";

/** Returns undefined if the search is incomplete, which only a slow real backend may cause. */
export async function findItems(
  world: World,
  id: string,
): Promise<readonly FoundItem[] | undefined> {
  const { items, skipped } = await world.q.find(id);
  const isComplete = skipped.length === 0;
  const isSlow = !world.isExact && skipped.every((line) => line.endsWith("the time ran out"));
  world.check("search-is-complete", isComplete || isSlow, () => skipped.join());
  return isComplete ? items : undefined;
}

/** Returns how far a reported wait may be from the test's measurement. Both ends are rounded. */
export function waitErrorMs({ isExact, stallMs, clockErrorMs }: World): number {
  return isExact ? 2 : 200 + stallMs + clockErrorMs;
}
