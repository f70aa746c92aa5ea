/** Measures what anti-entropy sends to repair a few differences between two large sets. */
import { assert, must } from "../../src/base/assert.ts";
import { fromArray, toArray, utf8 } from "../../src/base/bytes.ts";
import type { Service } from "../../src/mesh/peers.ts";
import { MerkleTree } from "../../src/mesh/anti-entropy/merkle-tree.ts";
import {
  reconcile,
  serveReconcile,
  type Reconcilable,
} from "../../src/mesh/anti-entropy/reconcile.ts";

export interface RepairCost {
  readonly keys: number;
  readonly differences: number;
  /** The keys and values of one set. A key has about 10 bytes, and a value has 16. */
  readonly setBytes: number;
  /** The bodies of all requests and replies, without the transport's headers. */
  readonly repairBytes: number;
  readonly roundTrips: number;
}

/** Each side has a newer value for half of the keys that differ. Throws unless the sets end equal. */
export async function measureRepair(keys = 1_000_000, differences = 100): Promise<RepairCost> {
  const [ours, theirs] = [versionedSet(), versionedSet()];
  let setBytes = 0;
  for (let at = 0; at < keys; at++) {
    const key = `key/${at}`;
    setBytes += key.length + OLD.length;
    for (const { tree } of [ours, theirs]) tree.set(key, OLD);
  }
  for (let at = 0; at < differences; at++) {
    const key = `key/${Math.floor((at * keys) / differences)}`;
    await (at % 2 === 0 ? ours : theirs).merge(key, toArray(utf8(NEW)), "writer");
  }

  let service: Service | undefined;
  const serve = (_: string, answer: Service): (() => void) => {
    service = answer;
    return () => {};
  };
  serveReconcile({ serve }, "measure", () => theirs);
  const request = { from: "ours", signal: new AbortController().signal };
  const call = async (_to: string, _service: string, body: Uint8Array): Promise<Uint8Array> =>
    must(service, "it is served above")(body, request);
  const done = await reconcile({ call }, "theirs", "measure", ours);
  assert(ours.tree.summary("").digest === theirs.tree.summary("").digest, "the sets end equal");
  assert(done.differences === differences, "every difference is found");
  return { keys, differences, setBytes, repairBytes: done.bytes, roundTrips: done.roundTrips };
}

const OLD = "value, version 1";
const NEW = "value, version 2";

/** A set in which the greater value wins. It stores only the values that are not `OLD`. */
function versionedSet(): Reconcilable {
  const tree = new MerkleTree();
  const values = new Map<string, string>();
  return {
    tree,
    read: (key) => toArray(utf8(values.get(key) ?? OLD)),
    merge: (key, bytes) => {
      if (fromArray(bytes) <= (values.get(key) ?? OLD)) return;
      values.set(key, fromArray(bytes));
      tree.set(key, bytes);
    },
  };
}
