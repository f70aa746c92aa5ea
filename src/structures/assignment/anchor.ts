/**
 * AnchorHash. A key that hits a removed bucket is hashed again, among the buckets that remained
 * right after that removal. A bucket that has a node is called a working bucket.
 *
 * Invariants:
 * - I1 A key moves only from a node that is removed, or to a node that is added.
 * - I2 The stack of removed buckets and the node names of the working buckets determine the whole
 *   state.
 *
 * Source: Mendelson et al., "AnchorHash: A Scalable Consistent Hash" (2020), algorithm 3.
 */
import { must } from "../../base/assert.ts";
import type { ByteReader } from "../../base/codec.ts";
import { jsonCodec, Malformed } from "../../base/codec.ts";
import { fail } from "../../base/errors.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { requireInteger, requireText } from "../arguments.ts";
import type { Key } from "../hash.ts";
import { hashKey, indexBelow, mix } from "../hash.ts";
import type { Restorable } from "../stored.ts";
import { readInteger, restorable, store } from "../stored.ts";
import type { Placement } from "./nodes.ts";
import { NODES_MAX, parseNames } from "./nodes.ts";

export interface AnchorOptions {
  /**
   * The maximum number of nodes, up to 65,536. Changing it reassigns most keys to other nodes.
   * Default 1,024.
   */
  readonly capacity?: number | undefined;
}

/**
 * Assigns keys to nodes. The assignment depends on the order in which nodes were added and removed.
 * To get the same assignment, processes must share `toBytes()` or make the same changes in the same
 * order.
 */
export interface AnchorHash extends Placement {
  /**
   * Adds a node. Returns false if it is already there. Throws QUOTA (definite) if there are already
   * `capacity` nodes.
   */
  add(node: string): boolean;
  /**
   * Removes a node. Returns false if it is not there. Throws INVALID (definite) if it is the only
   * node left.
   */
  remove(node: string): boolean;
  /** Serialises the placement. Restore it with `fromBytes`. */
  toBytes(): Uint8Array;
}

const OBJECT = "anchorHash";

/**
 * Creates a consistent hash that spreads keys evenly over the nodes. Adding or removing a node
 * takes O(1). A lookup takes about 1 + ln(capacity / nodes) steps.
 */
export const anchorHash: Restorable<
  [nodes: readonly string[], options?: AnchorOptions],
  AnchorHash
> = restorable(
  OBJECT,
  (nodes, options = {}) => {
    requireKnownOptions(OBJECT, options, { capacity: true });
    const names = parseNames(OBJECT, nodes);
    const capacity = requireInteger(
      OBJECT,
      "capacity",
      options.capacity ?? 1_024,
      names.length,
      NODES_MAX,
    );
    return new Anchor(
      names,
      Array.from({ length: capacity - names.length }, (_, at) => capacity - 1 - at),
    );
  },
  read,
);

function read(body: ByteReader): AnchorHash {
  const capacity = readInteger(body, 1, NODES_MAX);
  const removed = Array.from({ length: readInteger(body, 0, capacity - 1) }, () =>
    readInteger(body, 0, capacity - 1),
  );
  const names = Array.from({ length: capacity - removed.length }, () => jsonCodec.decode(body));
  if (
    !names.every((name) => typeof name === "string") ||
    new Set([...names, ...removed]).size !== capacity
  )
    throw new Malformed("the buckets are inconsistent");
  return new Anchor(names, removed);
}

class Anchor implements AnchorHash {
  /**
   * For each removed bucket, the number of buckets still in use right after its removal. 0 for a
   * bucket in use. Called A in the AnchorHash paper.
   */
  readonly #sizeAfter: Int32Array;
  /** The bucket that replaced each removed bucket. Called K in the paper. */
  readonly #successor: Int32Array;
  /** The buckets in use, packed at the front of the array. Called W in the paper. */
  readonly #working: Int32Array;
  /** The latest index of each bucket in `#working`. Called L in the paper. */
  readonly #place: Int32Array;
  /** The stack of removed buckets. Called R in the paper. */
  readonly #removed: number[] = [];
  readonly #names: string[] = [];
  readonly #buckets = new Map<string, number>();

  /** `names` lists the node of each bucket in use, in bucket order. */
  constructor(names: readonly string[], removed: readonly number[]) {
    this.#sizeAfter = new Int32Array(names.length + removed.length);
    this.#successor = this.#sizeAfter.map((_, bucket) => bucket);
    this.#working = this.#successor.slice();
    this.#place = this.#successor.slice();
    for (const bucket of removed) this.#removeBucket(bucket);
    for (const [bucket, size] of this.#sizeAfter.entries())
      if (size === 0)
        this.#name(bucket, must(names[this.#buckets.size], "each working bucket has a name"));
  }

  get nodes(): readonly string[] {
    return [...this.#buckets.keys()].sort();
  }
  get(key: Key): string {
    const sizeAfter = this.#sizeAfter;
    const hash = hashKey(OBJECT, key);
    let bucket = indexBelow(hash[0], sizeAfter.length);
    for (;;) {
      const size = sizeAfter[bucket] as number;
      if (size === 0) return this.#names[bucket] as string;
      bucket = indexBelow(mix(hash[1] ^ mix(bucket)), size);
      while ((sizeAfter[bucket] as number) >= size) bucket = this.#successor[bucket] as number;
    }
  }
  add(node: string): boolean {
    if (this.#buckets.has(requireText(OBJECT, "node", node))) return false;
    const { size } = this.#buckets;
    const bucket = this.#removed.pop();
    if (bucket === undefined)
      throw fail("QUOTA", {
        object: OBJECT,
        what: `has reached its capacity of ${size} nodes`,
        remedy: "Remove a node first.",
      });
    this.#sizeAfter[bucket] = 0;
    this.#place[this.#working[size] as number] = size;
    this.#working[this.#place[bucket] as number] = bucket;
    this.#successor[bucket] = bucket;
    this.#name(bucket, node);
    return true;
  }
  remove(node: string): boolean {
    const bucket = this.#buckets.get(requireText(OBJECT, "node", node));
    if (bucket === undefined) return false;
    if (this.#buckets.size === 1)
      throw fail("INVALID", {
        object: OBJECT,
        what: `${node} is the last node`,
        remedy: "Add another node first.",
      });
    this.#buckets.delete(node);
    this.#removeBucket(bucket);
    return true;
  }
  toBytes(): Uint8Array {
    return store(OBJECT, (body) => {
      body.uint(this.#sizeAfter.length);
      body.uint(this.#removed.length);
      for (const bucket of this.#removed) body.uint(bucket);
      for (const [bucket, size] of this.#sizeAfter.entries())
        if (size === 0) jsonCodec.encode(body, this.#names[bucket]);
    });
  }

  #name(bucket: number, node: string): void {
    this.#names[bucket] = node;
    this.#buckets.set(node, bucket);
  }
  #removeBucket(bucket: number): void {
    this.#removed.push(bucket);
    const size = this.#sizeAfter.length - this.#removed.length;
    const last = this.#working[size] as number;
    const place = this.#place[bucket] as number;
    this.#sizeAfter[bucket] = size;
    this.#successor[bucket] = last;
    this.#working[place] = last;
    this.#place[last] = place;
  }
}
