/** Helpers for inventory tests, including a consistency check. */
import assert from "node:assert/strict";
import type { InventoryHandle } from "../../../../src/sdk/index.ts";
import { take } from "../../../support/shorthands.ts";

type Result =
  | { readonly ok: true }
  | { readonly ok: false; readonly reason: string; readonly why: string };

export function ok<R extends Result>(result: R): Extract<R, { readonly ok: true }> {
  assert.ok(result.ok, result.ok ? "" : result.why);
  return result as Extract<R, { readonly ok: true }>;
}

export function seats(count: number, row = "A"): string[] {
  return Array.from({ length: count }, (_, at) => `${row}${at + 1}`);
}

/**
 * Checks that holds, units and totals agree, and returns the totals. The inventory must not change
 * during the check.
 */
export async function audit(
  inventory: InventoryHandle,
): Promise<readonly [free: number, held: number, sold: number]> {
  const { total, free, held, sold } = await inventory.explain();
  const sums = { held: 0, sold: 0 };
  const states = new Map<string, string>();
  for await (const hold of inventory.list()) {
    const state = hold.state === "sold" ? "sold" : "held";
    sums[state] += hold.quantity;
    for (const unit of hold.units) {
      assert.ok(!states.has(unit), `${unit} belongs to two holds`);
      states.set(unit, state);
    }
  }
  assert.deepEqual({ held, sold }, sums, "the totals differ from the holds");
  assert.ok(free >= 0, "oversold");
  const units = await take(inventory.units());
  for (const { unit, state } of units)
    assert.equal(state, states.get(unit) ?? "free", `${unit} differs from its hold`);
  if (units.length > 0) assert.equal(units.length, total);
  return [free, held, sold];
}
