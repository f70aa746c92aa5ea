/** Conformance tests for `q.find`. */
import assert from "node:assert/strict";
import { variants } from "../../conformance/variants.ts";
import { onVariant } from "../fixture.ts";
import { linesOf, ORDER, placeOrder } from "./order.ts";

for (const variant of variants) {
  onVariant("find", variant, (test) => {
    test("[HIS-40] an id finds its items of every kind, and nothing of another id or namespace", async ({
      a,
      b,
    }) => {
      await placeOrder(a.namespace("shop"), "order/42");
      const shop = b.namespace("shop");
      const found = await shop.find("order/42");
      assert.deepEqual([linesOf(found).toSorted(), found.skipped], [ORDER.toSorted(), []]);
      assert.doesNotMatch(JSON.stringify(found), /sesame/);
      assert.deepEqual(await shop.find("order/4"), { items: [], skipped: [] });
      assert.deepEqual(await b.find("order/42"), { items: [], skipped: [] });
    });
  });
}
