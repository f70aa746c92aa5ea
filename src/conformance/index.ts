/**
 * The entry point `quorate/conformance`: the tests that every backend must pass. The backends of
 * this package run the same suite, from `test/conformance`.
 */
import type { Backend } from "../sdk/backend.ts";
import { connect } from "../sdk/connect.ts";
import type { Quorate } from "../sdk/quorate.ts";
import { keyspaceConformance } from "./keyspace/suite.ts";
import type { OpenVariant } from "./variant.ts";

export type { Backend } from "../sdk/backend.ts";

/** An empty store, which the suite uses. */
export interface TestStore {
  /** The suite passes this to `connect`, once for each of its clients. */
  readonly backend: Backend;
  /** Removes the store. It is called after the clients have closed. */
  close?(): unknown;
}

/**
 * Declares the tests of the keyspace, on which every primitive is built, with `node:test`. The suite
 * calls `open` once, and needs an empty store that nothing else uses. `name` appears in the titles.
 */
export function conformance(name: string, open: () => TestStore | Promise<TestStore>): void {
  keyspaceConformance({ name, open: async () => clientsOf(await open()) });
}

function clientsOf(store: TestStore): OpenVariant {
  const clients: Quorate[] = [];
  return {
    client: async (service, sessionTtlMs) => {
      const q = await connect(store.backend, { service, sessionTtlMs });
      clients.push(q);
      return q;
    },
    close: async () => {
      for (const q of clients) await q.close();
      await store.close?.();
    },
  };
}
