/** Pins the hashes that stores and other services keep. A changed one would repeat or refuse an effect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { hostSha256 } from "../../../../src/host/digest.ts";
import { fingerprint } from "../../../../src/mechanisms/kit/values/fingerprint.ts";
import { effectKeyOf } from "../../../../src/mechanisms/suppression/once/layout.ts";

test("[ONC-20] the effectKey of a stored record never changes", () => {
  for (const [key, counter, expected] of [
    ["o/pay/order-42", undefined, "e90cc9cc0adcaf0579c094e8a509db91"],
    ["o/pay/order-42", 0, "e90cc9cc0adcaf0579c094e8a509db91"],
    ["o/pay/order-42", 3, "9355db0a7e74e7901765e970f518ec14"],
    ["o/zahlung/schlüssel 🔑", 0, "f4d195542a878d9c120d3f89fcb430eb"],
    ['o/pay/"a\\b"\n\u2028', 0, "9499d716b3c3f66596eec0b041718728"],
  ] as const)
    assert.equal(effectKeyOf(utf8(key), { salt: "1y2p0ij32e8e7", counter }, hostSha256), expected);
});

test("[ONC-2] the fingerprint of a payload never changes", () => {
  for (const [payload, expected] of [
    [{ b: [1, "ü🔑"], a: null }, "043d886480638458a8d29de99b07c528"],
    ["\ud800", "8c0c59dd0d275aadcd462a5fe12eb352"],
    [Uint8Array.of(0, 255), "06eb7d6a69ee19e5fbdf749018d3d2ab"],
  ] as const)
    assert.equal(fingerprint(payload, hostSha256), expected);
});
