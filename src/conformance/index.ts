/**
 * The entry point `quorate/conformance`: the tests that every backend must pass. The backends of
 * this package run the same suites, from `test/conformance`.
 */
import type { Backend } from "../sdk/backend.ts";
import { connect } from "../sdk/connect.ts";
import type { Quorate } from "../sdk/quorate.ts";
import { keyspaceConformance } from "./keyspace/suite.ts";
import { configConformance } from "./mechanisms/config.ts";
import { consumerConformance } from "./mechanisms/consumer.ts";
import { counterConformance } from "./mechanisms/counter.ts";
import { dispatchConformance } from "./mechanisms/dispatch.ts";
import { documentConformance } from "./mechanisms/document.ts";
import { groupConformance } from "./mechanisms/group.ts";
import { inventoryConformance } from "./mechanisms/inventory.ts";
import { kvConformance } from "./mechanisms/kv.ts";
import { latchBarrierConformance } from "./mechanisms/latch-barrier.ts";
import { limitConformance } from "./mechanisms/limit.ts";
import { locksConformance } from "./mechanisms/locks.ts";
import { onceConformance } from "./mechanisms/once.ts";
import { grantedConformance } from "./mechanisms/priority-handover.ts";
import { queueConformance } from "./mechanisms/queue-suite.ts";
import { registryConformance } from "./mechanisms/registry.ts";
import { sagaGuardConformance } from "./mechanisms/saga-guard.ts";
import { sagaConformance } from "./mechanisms/saga-suite.ts";
import { scheduleConformance } from "./mechanisms/schedule.ts";
import { selectionConformance } from "./mechanisms/selection.ts";
import { sequencesConformance } from "./mechanisms/sequences.ts";
import { shardsConformance } from "./mechanisms/shards.ts";
import { topicConformance } from "./mechanisms/topic.ts";
import { transactConformance } from "./mechanisms/transact.ts";
import { twoPhaseConformance } from "./mechanisms/two-phase.ts";
import { waitingRoomConformance } from "./mechanisms/waiting-room.ts";
import { windowsConformance } from "./mechanisms/windows.ts";
import type { OpenVariant } from "./variant.ts";

const SUITES = [
  keyspaceConformance,
  configConformance,
  consumerConformance,
  counterConformance,
  dispatchConformance,
  documentConformance,
  groupConformance,
  inventoryConformance,
  kvConformance,
  latchBarrierConformance,
  limitConformance,
  locksConformance,
  onceConformance,
  grantedConformance,
  queueConformance,
  registryConformance,
  sagaGuardConformance,
  sagaConformance,
  scheduleConformance,
  selectionConformance,
  sequencesConformance,
  shardsConformance,
  topicConformance,
  transactConformance,
  twoPhaseConformance,
  waitingRoomConformance,
  windowsConformance,
];

/** An empty store, which one suite uses. */
export interface TestStore {
  /** The suite passes this to `connect`, once for each of its clients. */
  readonly backend: Backend;
  /** Removes the store. It is called after the clients have closed. */
  close?(): unknown;
}

/**
 * Declares the tests of the keyspace and of the primitives with `node:test`. Each suite calls `open`
 * once, and needs an empty store that nothing else uses. `name` appears in the titles.
 */
export function conformance(name: string, open: () => TestStore | Promise<TestStore>): void {
  for (const suite of SUITES)
    suite({ name, isSerial: true, open: async () => clientsOf(await open()) });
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
