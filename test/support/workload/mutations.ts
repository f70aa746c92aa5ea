/**
 * Mutations that make a valid history invalid, to test that the checker detects the violation.
 *
 * Invariants:
 * - I1 A mutation returns a history that no correct system can produce, or `undefined` if it does
 *   not apply.
 *
 * Sources: DeMillo, Lipton and Sayward, "Hints on Test Data Selection" (1978), for mutation
 * testing. The violations come from etcd's and Jepsen's published analyses.
 */
import type { Prng } from "../../../src/base/prng.ts";
import type { CheckName } from "../../../src/testing/checker/verdict.ts";
import type { HistoryEvent } from "../../../src/testing/checker/history/history.ts";
import { KEYSPACE_MUTATIONS } from "./keyspace-mutations.ts";
import { LEASE_MUTATIONS } from "./lease-mutations.ts";
import { OWNERSHIP_MUTATIONS } from "./ownership-mutations.ts";
import { WATCH_MUTATIONS } from "./watch-mutations.ts";

export interface Mutation {
  readonly name: string;
  /** The check that must detect the mutation. */
  readonly check: CheckName;
  apply(events: readonly HistoryEvent[], chance: Prng): readonly HistoryEvent[] | undefined;
}

export const MUTATIONS: readonly Mutation[] = [
  ...KEYSPACE_MUTATIONS,
  ...WATCH_MUTATIONS,
  ...LEASE_MUTATIONS,
  ...OWNERSHIP_MUTATIONS,
];
