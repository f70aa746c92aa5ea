/** Members on a virtual network, for the tests of replicated objects and presence. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import type { Mesh } from "quorate/mesh";
import { virtualNetwork, type VirtualNetwork, type VirtualNetworkOptions } from "quorate/testing";

export async function threeMembers(options: VirtualNetworkOptions = {}) {
  const network = virtualNetwork(options);
  const warnings: string[] = [];
  const logger = { warn: (line: string) => void warnings.push(line) };
  const start = (host: string): Promise<Mesh> => network.start("web", host, { logger });
  const [a, b, c] = [await start("a"), await start("b"), await start("c")];
  await becomes(network, () => [a, b, c].map((m) => m.view().members.length), [3, 3, 3]);
  return { network, clock: network.clock, start, warnings, a, b, c };
}

/** Advances virtual time until `read` returns `expected`. */
export async function becomes(
  { clock }: VirtualNetwork,
  read: () => unknown,
  expected: unknown,
  withinMs = 120_000,
): Promise<void> {
  const endMs = clock.elapsedMs + withinMs;
  for (
    let stepMs = 50;
    clock.elapsedMs < endMs && !isDeepStrictEqual(read(), expected);
    stepMs *= 1.5
  )
    await clock.advance(Math.min(stepMs, 1_000, endMs - clock.elapsedMs));
  assert.deepEqual(read(), expected);
}

/** Returns a list that receives all that `items` yields, and then `"end"`. */
export function collect<T>(items: AsyncIterable<T>): (T | "end")[] {
  const seen: (T | "end")[] = [];
  void (async () => {
    for await (const item of items) seen.push(item);
    seen.push("end");
  })();
  return seen;
}

export const sentBytes = (...members: Mesh[]): number =>
  members.reduce((sum, m) => sum + m.explain().sentBytes, 0);
