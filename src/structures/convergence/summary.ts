/**
 * A summary tells another replica of a set or map what this replica lacks, in far fewer bytes than
 * the state. The context shows which additions it has missed. A removal makes no dot, so the summary
 * also has a checksum of the present entries for each block of 256 dots.
 *
 * Invariants:
 * - I1 A block has a sum if and only if it has an entry.
 * - I2 Two states are equal if their summaries are, except when two sums collide (1 in 2^32).
 *
 * Source: Enes, Almeida, Baquero and Leitão, "Efficient Synchronization of State-based CRDTs" (2019),
 * digest-driven synchronisation.
 */
import { ByteReader, ByteWriter, Malformed, textCodec } from "../../base/codec.ts";
import { mix } from "../hash.ts";
import { readInteger } from "../stored.ts";
import { readReplicaId, sortedEntries } from "./crdt.ts";
import { DotSet, type Dot } from "./dots.ts";

export interface Summary {
  readonly context: DotSet;
  readonly sums: BlockSums;
}

const BLOCK_DOTS = 256;
const BLOCK_MAX = Math.floor(Number.MAX_SAFE_INTEGER / BLOCK_DOTS);

export class BlockSums {
  readonly #sums = new Map<string, Map<number, number>>();

  static of(dots: Iterable<Dot>): BlockSums {
    const sums = new BlockSums();
    for (const dot of dots) sums.change(dot, 1);
    return sums;
  }

  /** Adds an entry to the sum of its block, or subtracts it. */
  change({ replica, counter }: Dot, sign: 1 | -1): void {
    // `mix` maps only 0 to 0, so each entry adds something (I1).
    const amount = mix((counter % BLOCK_DOTS) + 1) >>> 0;
    this.#add(replica, Math.floor(counter / BLOCK_DOTS), sign * amount);
  }

  /** Returns the dots of each block that has entries here, and another sum in `other`. */
  differingFrom(other: () => BlockSums): DotSet {
    const dots = new DotSet();
    for (const [replica, sums] of this.#sums)
      for (const [block, sum] of sums)
        if (other().#sums.get(replica)?.get(block) !== sum)
          dots.addRange(replica, block * BLOCK_DOTS, block * BLOCK_DOTS + (BLOCK_DOTS - 1));
    return dots;
  }

  write(body: ByteWriter): void {
    body.uint(this.#sums.size);
    for (const [replica, sums] of sortedEntries(this.#sums)) {
      textCodec.encode(body, replica);
      body.uint(sums.size);
      let lowest = 0;
      for (const [block, sum] of [...sums].sort(([a], [b]) => a - b)) {
        body.uint(block - lowest);
        body.uint(sum);
        lowest = block + 1;
      }
    }
  }

  static read(body: ByteReader): BlockSums {
    const sums = new BlockSums();
    for (let replicas = body.uint(), replica = ""; replicas > 0; replicas--) {
      replica = readReplicaId(body, replica);
      for (let blocks = body.uint(), lowest = 0; blocks > 0; blocks--) {
        const block = lowest + readInteger(body, 0, BLOCK_MAX - lowest);
        sums.#add(replica, block, body.uint());
        lowest = block + 1;
      }
    }
    return sums;
  }

  #add(replica: string, block: number, amount: number): void {
    const sums = this.#sums.get(replica) ?? new Map<number, number>();
    const sum = (sums.get(block) ?? 0) + amount;
    if (sum === 0) sums.delete(block);
    else sums.set(block, sum);
    if (sums.size === 0) this.#sums.delete(replica);
    else this.#sums.set(replica, sums);
  }
}

export function writeSummary({ context, sums }: Summary): Uint8Array {
  const body = new ByteWriter();
  context.write(body);
  sums.write(body);
  return body.take();
}

/** Throws `Malformed` unless `bytes` are a summary. */
export function readSummary(bytes: Uint8Array): Summary {
  const body = new ByteReader(bytes);
  const summary = { context: DotSet.read(body), sums: BlockSums.read(body) };
  if (!body.done) throw new Malformed("bytes are left over");
  return summary;
}
