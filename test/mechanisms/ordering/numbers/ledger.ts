/** Records the numbers and ids that processes were given, and checks them. */
import assert from "node:assert/strict";
import type { Primitives } from "../../../../src/sdk/quorate.ts";

/** Few machine ids and short leases, so that machine ids change hands while holders are paused. */
export const FLAKES = { machines: 3, ttlMs: 400 } as const;

export class Ledger {
  /** The number that callers were told for each key. */
  readonly told = new Map<string, number>();
  readonly blockNumbers = new Set<number>();
  readonly ids = new Set<bigint>();
  readonly violations: string[] = [];

  noteIssued(key: string, number: number): void {
    if ((this.told.get(key) ?? number) !== number) this.violations.push(`${key} has two numbers`);
    this.told.set(key, number);
  }

  noteBlockNumber(number: number): void {
    if (this.blockNumbers.has(number)) this.violations.push(`number ${number} repeats`);
    this.blockNumbers.add(number);
  }

  noteId(id: bigint): void {
    if (this.ids.has(id)) this.violations.push(`id ${id} repeats`);
    this.ids.add(id);
  }

  /**
   * Repeats the calls for `keys`, as a program does after a crash. The numbers that callers were
   * told must then be exactly 1 to the number of keys, and the stored entries must agree.
   */
  async verify(q: Primitives, keys: ReadonlySet<string>): Promise<{ lostReplies: number }> {
    let lostReplies = 0;
    for (const key of keys) {
      if (this.told.has(key)) continue;
      const { number, duplicate } = await q.sequence("invoices").next(key);
      this.noteIssued(key, number);
      lostReplies += Number(duplicate);
    }
    assert.deepEqual(this.violations, []);
    let count = 0;
    for await (const { number, key } of q.sequence("invoices").list())
      assert.deepEqual([number, this.told.get(key)], [++count, count]);
    assert.equal(count, keys.size);
    return { lostReplies };
  }
}
