/** Five replicas, named by their place in the preference list of one key. */
import { Placement } from "../../../src/mesh/quorum/placement.ts";
import type { QuorumReadOptions, QuorumStore } from "../../../src/sdk/mesh.ts";
import { Replicas } from "../../support/quorum/replicas.ts";

export const KEY = "cart";
/** An interval of anti-entropy that no test reaches. */
export const NEVER = 86_400_000;
export const REPLICAS: readonly string[] = ["r1", "r2", "r3", "r4", "r5"];

const placement = new Placement(REPLICAS, 3);
const preference = [...placement.owners(KEY), ...placement.fallbacks(KEY)];
/** The owners of `KEY`. */
export const A: string = preference[0] ?? "";
export const B: string = preference[1] ?? "";
export const C: string = preference[2] ?? "";
/** Its fallbacks. */
export const F: string = preference[3] ?? "";
export const G: string = preference[4] ?? "";

export async function started<
  S extends Pick<QuorumStore, "explain" | "close"> = QuorumStore<string>,
>(options: Partial<Replicas["options"]> = {}, ...clients: readonly string[]): Promise<Replicas<S>> {
  const replicas = new Replicas<S>({ ...options, replicas: options.replicas ?? REPLICAS });
  await replicas.start(...replicas.options.replicas, ...clients);
  await replicas.until(replicas.isConnected);
  // Empty replicas compare their data once.
  await replicas.net.clock.advance(1_100);
  return replicas;
}

/** Reads `KEY` on `host`, by default from three replicas, and sorts the values. */
export async function valuesAt(
  replicas: Replicas,
  host: string,
  options: QuorumReadOptions = {},
): Promise<string[]> {
  return (await replicas.run(replicas.at(host).get(KEY, { r: 3, ...options }))).values.toSorted();
}
