/**
 * Tests peer admission with random members. A valid hello is accepted, and any single mismatch is
 * rejected.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../../test/support/properties.ts";
import { PEER_VERSION, type PeerHello, type RefusalReason } from "./peer-handshake.ts";
import { helloOf, checkIdentity, checkHello, type KnownPeers, type Self } from "./handshake.ts";

const ids = fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER });
const identities = fc.bigInt({ min: 1n, max: (1n << 63n) - 1n }).map(String);

const COMMON = { name: "m", peerUrls: ["http://a:1"], clientUrls: [] };

interface Pair {
  readonly dialler: Self;
  readonly self: Self;
  /** The directory identity that each side has recorded for the other. Empty if unknown. */
  readonly knownDialler: string;
  readonly knownSelf: string;
}

const pairs: fc.Arbitrary<Pair> = fc
  .tuple(fc.uniqueArray(ids, { minLength: 2, maxLength: 2 }), identities, identities, identities)
  .chain(([[one, other], cluster, own, theirs]) =>
    fc.tuple(fc.boolean(), fc.boolean()).map(([isKnownHere, isKnownThere]) => ({
      dialler: { ...COMMON, cluster, id: one as number, identity: theirs },
      self: { ...COMMON, cluster, id: other as number, identity: own },
      knownDialler: isKnownHere ? theirs : "",
      knownSelf: isKnownThere ? own : "",
    })),
  );

function knownPeers(identity: string, removed: readonly number[] = []): KnownPeers {
  return { identityOf: () => identity, wasRemoved: (id) => removed.includes(id) };
}

function hello({ dialler, self, knownSelf }: Pair): PeerHello {
  return helloOf(dialler, { ...self, identity: knownSelf }, "prompt");
}

function reasonOf(
  pair: Pair,
  difference: Partial<PeerHello>,
  removed: readonly number[] = [],
): RefusalReason | undefined {
  const known = knownPeers(pair.knownDialler, removed);
  const found = checkHello({ ...hello(pair), ...difference }, pair.self, known);
  return "reason" in found ? found.reason : undefined;
}

test("[PEER-3] a member of the same cluster is accepted if its data directory id matches or is not yet recorded", async () => {
  await fc.assert(
    fc.property(pairs, (pair) => {
      const known = knownPeers(pair.knownDialler);
      assert.deepEqual(checkHello(hello(pair), pair.self, known), {
        version: PEER_VERSION,
      });
      assert.equal(checkIdentity(pair.self.id, pair.knownSelf, pair.self), undefined);
    }),
  );
});

test("[PEER-4] a rejected peer is told the reason: wrong cluster, wrong target, duplicate id or removed member", async () => {
  await fc.assert(
    fc.property(pairs, identities, ids, (pair, cluster, id) => {
      fc.pre(cluster !== pair.self.cluster && id !== pair.self.id);
      assert.equal(reasonOf(pair, { cluster }), "cluster");
      assert.equal(reasonOf(pair, { to: id }), "member");
      assert.equal(reasonOf(pair, { from: pair.self.id }), "member");
      assert.equal(reasonOf(pair, {}, [pair.dialler.id]), "removed");
    }),
  );
});

test("[PEER-5] both sides reject a member whose data directory was replaced", async () => {
  await fc.assert(
    fc.property(pairs, identities, (pair, identity) => {
      fc.pre(identity !== pair.dialler.identity && identity !== pair.self.identity);
      const isKnownHere = pair.knownDialler !== "";
      assert.equal(reasonOf(pair, { identity }), isKnownHere ? "identity" : undefined);
      assert.equal(reasonOf(pair, { identity: "" }), "identity");
      assert.equal(reasonOf(pair, { toIdentity: identity }), "member");
      assert.equal(checkIdentity(1, identity, pair.self)?.reason, "identity");
      assert.equal(checkIdentity(1, "", { identity: "" })?.reason, "identity");
    }),
  );
});

test("[PEER-6] a peer that does not speak the version of this release is rejected", async () => {
  const versions = fc.tuple(fc.nat(9), fc.nat(9)).map(([a, b]) => [Math.min(a, b), Math.max(a, b)]);
  await fc.assert(
    fc.property(pairs, versions, (pair, [oldest = 0, newest = 0]) => {
      const difference = { oldest, newest };
      const known = knownPeers(pair.knownDialler);
      const found = checkHello({ ...hello(pair), ...difference }, pair.self, known);
      const fits = oldest <= PEER_VERSION && PEER_VERSION <= newest;
      assert.deepEqual(
        "version" in found ? found.version : found.reason,
        fits ? PEER_VERSION : "version",
      );
    }),
  );
});
