/**
 * Block sequence: unique numbers, most of them without a round trip. Each connection reserves a
 * block and counts through it. The rest of a block is lost with its process, which leaves a gap.
 *
 * Invariants:
 * - I1 Blocks never overlap and are never given back. So no lease or clock is needed.
 * - I2 All handles of one connection share one block, so a handle is cheap to create.
 *
 * Rules: BLOCK-1 to BLOCK-3. Source: the hi/lo algorithm, and `CACHE` of PostgreSQL's sequences.
 */
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { asDefinite } from "../../agreement/time-limit.ts";
import { type Explanation, explanationOf } from "../../kit/methods/explanation.ts";
import { watchKey } from "../../kit/object/follow.ts";
import { lru } from "../../kit/object/lru.ts";
import type { Name } from "../../kit/values/name.ts";
import { type Kind, objectOf } from "../../kit/object/object.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import { Refill } from "../refill.ts";
import { BLOCK_SIZE_MAX, reserve, reservedRecord } from "./procedures.ts";

export const BLOCK_SEQUENCE: Kind = {
  name: "block-sequence",
  requires: { consistency: "linearizable" },
};

export interface BlockSequenceOptions {
  /** How many numbers a connection reserves at once, and may lose when it ends. Default: 1,000. */
  readonly blockSize?: number | undefined;
  /** The lowest number that this handle returns. Raise it to skip ahead. Default: 1. */
  readonly min?: number | undefined;
}

/** The numbers from `first` to `last`, inclusive. */
export interface NumberBlock {
  readonly ok: true;
  readonly first: number;
  readonly last: number;
}

export interface BlockSequenceExplanation extends Explanation<"block-sequence"> {
  /** The highest number in any block, or 0. It may not have been used. */
  readonly reserved: number;
}

export interface BlockSequenceHandle {
  readonly name: string;
  /**
   * Returns a number that no other call gets. Numbers have gaps, and those of different processes
   * are not ordered by time. Every error is definite. Cost: 1 round trip and flush per block.
   */
  next(options?: CallOptions): Promise<number>;
  /** Reserves `count` consecutive numbers for the caller. Cost: 1 round trip and 1 flush. */
  reserve(count: number, options?: CallOptions): Promise<NumberBlock>;
  /** Deletes the sequence, so the numbers start again. Processes keep the blocks that they have. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** Describes how far the numbers are reserved. Cost: one round trip. */
  explain(options?: CallOptions): Promise<BlockSequenceExplanation>;
  /** Yields the result of `explain` now and after every block. */
  watch(options?: CallOptions): AsyncGenerator<BlockSequenceExplanation, void>;
}

/** Returns the handle of a block sequence. Does no I/O. Throws INVALID. */
export function blockSequence(
  on: OnCommitment,
  name: Name,
  options: BlockSequenceOptions = {},
): BlockSequenceHandle {
  const object = objectOf(on, BLOCK_SEQUENCE, name);
  requireKnownOptions(object.object, options, { blockSize: true, min: true });
  const { blockSize = 1_000, min = 1 } = options;
  const requireSize = (what: string, size: number): void => {
    object.requireCount(what, size);
    if (size > BLOCK_SIZE_MAX)
      throw object.invalid(`${what} is ${size}`, `Give at most ${BLOCK_SIZE_MAX}.`);
  };
  requireSize("blockSize", blockSize);
  object.requireCount("min", min);
  const key = object.key("reserved");
  const reserveBlock: BlockSequenceHandle["reserve"] = async (count, call) => {
    requireSize("count", count);
    const first = await object
      .step(reserve, { key, count, min }, call)
      .catch((error: unknown) => Promise.reject(asDefinite(error)));
    return { ok: true, first, last: first + (count - 1) };
  };
  let shared: Block | undefined;
  const blockOf = (): Block =>
    (shared ??= lru(object.layer, `block-sequence ${object.withNamespace(key)}`, {
      next: 1,
      last: 0,
      epoch: 0,
      refill: new Refill(),
    }));
  const take = (): number | undefined => {
    const block = blockOf();
    block.next = Math.max(block.next, min);
    // Another process can get the numbers of a reservation that the store has lost.
    if (block.epoch !== epochOf(object.layer)) return undefined;
    return block.next <= block.last ? block.next++ : undefined;
  };
  const fill = async (call: CallOptions): Promise<void> => {
    const block = blockOf();
    const epoch = epochOf(object.layer);
    const { first, last } = await reserveBlock(Math.max(blockSize, block.refill.waiting), call);
    [block.next, block.last, block.epoch] = [first, last, epoch];
  };
  const explain = (kv: KeyValue | undefined): BlockSequenceExplanation => {
    const reserved = kv === undefined ? 0 : reservedRecord.decode(kv).last;
    return { ...explanationOf("block-sequence", object, `reserved up to ${reserved}`), reserved };
  };
  return {
    name: object.name,
    next: async (call) => {
      requireCallOptions(object.object, call, {});
      return take() ?? (await blockOf().refill.wait(object, call ?? {}, fill, take));
    },
    reserve: reserveBlock,
    delete: async (call) => {
      const existed = await object.delete(key, call);
      blockOf().last = 0;
      return deleteResult(object.object, existed);
    },
    explain: async (call) => explain((await object.read(key, call)).kv),
    watch: (call) => watchKey(object, key, call, ({ kv }) => explain(kv)),
  };
}

/** The unused numbers of a connection. */
interface Block {
  next: number;
  last: number;
  epoch: number;
  readonly refill: Refill;
}
