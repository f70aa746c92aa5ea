import assert from "node:assert/strict";
import { test } from "node:test";
import { assertAsync, fc } from "../../../test/support/properties.ts";
import { Malformed } from "../../base/codec.ts";
import { prng } from "../../base/prng.ts";
import { REQUEST_BYTES_MAX, type Peers, type Service } from "../peers.ts";
import { measureRepair } from "../../../test/support/measure-repair.ts";
import { DIGITS, MerkleTree } from "./merkle-tree.ts";
import { encode } from "../codec.ts";
import { replyCodec } from "./messages.ts";
import { reconcile, serveReconcile, type Reconcilable } from "./reconcile.ts";

/** A set in which the longer value wins. It refuses the key `bad`. */
function setOf(entries: Iterable<[string, number]>) {
  const lengths = new Map(entries);
  const tree = new MerkleTree();
  for (const [key, length] of lengths) tree.set(key, String(length));
  const read = (key: string) =>
    lengths.has(key) ? new Uint8Array(lengths.get(key) ?? 0) : undefined;
  const merge = (key: string, { length }: Uint8Array): void => {
    if (key === "bad") throw new Error("refused");
    lengths.set(key, Math.max(length, lengths.get(key) ?? 0));
    tree.set(key, String(lengths.get(key)));
  };
  return { lengths, tree, read, merge };
}

/** Returns a link to `set`. `alter` may change each message. */
function linkTo(set: Reconcilable, alter = (bytes: Uint8Array) => bytes): Pick<Peers, "call"> {
  let service: Service = () => new Uint8Array();
  serveReconcile({ serve: (_, answer) => ((service = answer), () => {}) }, "s", () => set);
  const request = { from: "a", signal: new AbortController().signal };
  return {
    call: async (_to, _service, body) => {
      const reply = await service(alter(body), request);
      assert.ok(Math.max(body.length, reply.length) <= REQUEST_BYTES_MAX);
      return alter(reply);
    },
  };
}

const keys = (count: number, length = 1, prefix = "k") =>
  Array.from({ length: count }, (_, at): [string, number] => [`${prefix}${at}`, length]);

test("[ANTI-1] a tree that grew and shrank equals one that was built from its keys", async () => {
  const run = fc.tuple(fc.nat(1_500), fc.nat(1_500), fc.option(fc.nat(3), { freq: 2 }));
  const property = fc.property(fc.array(run, { maxLength: 6 }), (runs) => {
    const [tree, model] = [new MerkleTree(), new Map<string, number>()];
    for (const [first, count, value] of runs)
      for (let at = first; at < first + count; at++) {
        if (value === null) tree.delete(`k${at}`);
        else tree.set(`k${at}`, String(value));
        if (value === null) model.delete(`k${at}`);
        else model.set(`k${at}`, value);
      }
    const built = setOf([...model].toReversed()).tree;
    assert.deepEqual(new Set(tree.list("").map(({ key }) => key)), new Set(model.keys()));
    for (const path of ["", ...DIGITS, "00", "a7", "f31"]) {
      const sum = built.list(path).reduce((all, { digest }) => all + BigInt(digest), 0n);
      assert.equal(tree.summary(path).digest, Number(sum % 2n ** 52n));
      assert.equal(tree.summary(path).count, built.list(path).length);
    }
  });
  await fc.assert(property, { numRuns: 15 });
});

test("[ANTI-2] one run gives both sides the merge of both sets", async () => {
  const own = fc.array(
    fc.tuple(
      fc.nat(700).map((at) => `k${at}`),
      fc.nat(4),
    ),
  );
  const side = fc
    .tuple(fc.constantFrom(0, 20, 700), own)
    .map(([count, more]) => [...keys(count), ...more]);
  const property = fc.property(side, side, async (left, right) => {
    const [a, b] = [setOf(left), setOf(right)];
    const merged = new Map([...a.lengths, ...b.lengths].toSorted((x, y) => x[1] - y[1]));
    await reconcile(linkTo(b), "b", "s", a);
    assert.deepEqual([a.lengths, b.lengths], [merged, merged]);
    assert.equal((await reconcile(linkTo(b), "b", "s", a)).roundTrips, 1);
  });
  await assertAsync(property, 20);
});

test("[ANTI-3] 2 differences among 20,000 keys are repaired with under 1 % of the bytes", async () => {
  const { setBytes, repairBytes } = await measureRepair(20_000, 2);
  assert.ok(repairBytes < setBytes / 100, `${repairBytes} of ${setBytes}`);
});

test("[ANTI-4] large entries are paged, and those that cannot travel are counted on both sides", async () => {
  const a = setOf([...keys(5, 1e6, "a"), ["huge a", 3e6], ["bad", 1]]);
  const b = setOf([...keys(5, 1e6, "b"), ["huge b", 3e6]]);
  const { skipped } = await reconcile(linkTo(b), "b", "s", a);
  assert.deepEqual([skipped, a.lengths.size, b.lengths.size], [3, 12, 11]);
});

test("[ANTI-4] damaged messages end the run with an error, or not at all", async () => {
  const random = prng(1);
  const damage = (bytes: Uint8Array): Uint8Array => {
    const copy = bytes.slice(0, random.chance(1, 8) ? random.below(bytes.length) : undefined);
    if (random.chance(1, 2)) copy[random.below(copy.length + 1)] = random.below(256);
    return copy;
  };
  const b = setOf(keys(40, 2));
  for (let round = 0; round < 200; round++)
    await reconcile(linkTo(b, damage), "b", "s", setOf(keys(30))).catch((error: Error) => {
      assert.ok(error instanceof Malformed || error.message.startsWith("UNAVAILABLE"), error);
    });
});

test("[ANTI-4] a member that answers no question cannot keep the caller busy", async () => {
  const reply = encode(replyCodec, { receipt: "kept", skipped: 0, fetched: [], answers: [] });
  await assert.rejects(reconcile({ call: async () => reply }, "b", "s", setOf([])), Malformed);
});
