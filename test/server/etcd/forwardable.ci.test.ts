/** Tests that whatever the etcd API decodes can travel between members, and so can its reply. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter, type Codec } from "../../../src/base/codec.ts";
import { prng } from "../../../src/base/prng.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostSha256 } from "../../../src/host/digest.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { tokensFor } from "../../../src/server/auth-tokens.ts";
import { EtcdContext } from "../../../src/server/etcd/context.ts";
import { parseJson, toJson } from "../../../src/server/etcd/json.ts";
import { etcdMethods } from "../../../src/server/etcd/services.ts";
import { wrapDriver } from "../../../src/store/driver/wrap.ts";
import { Authenticator } from "../../../src/store/service/auth/authenticator.ts";
import { Cluster } from "../../../src/store/service/cluster/cluster.ts";
import {
  peerReplyCodec,
  peerRequestCodec,
} from "../../../src/store/service/peers/peer-requests.ts";
import { SOME_HASH } from "../../store/keyspace/auth-generators.ts";
import { SEED } from "../../support/effort.ts";
import { memoryDriver } from "../cut-network.ts";
import { randomMessage } from "./random-messages.ts";

test(`[FWD-5] every request of the etcd API and its reply survive the codec between members (seed ${SEED})`, async (t) => {
  const leader = await memoryDriver();
  t.after(() => leader.close());
  const failures: unknown[] = [];
  const kinds = new Set<string>();
  const carry = <T>(codec: Codec<T>, value: T): void => {
    try {
      const [first, second] = [new ByteWriter(), new ByteWriter()];
      codec.encode(first, value);
      codec.encode(second, codec.decode(new ByteReader(first.view())));
      assert.deepEqual(second.view(), first.view());
    } catch (error) {
      failures.push({ value, error });
    }
  };
  const driver = wrapDriver(leader, {
    submit: (request, caller, done) => {
      kinds.add(request.kind);
      carry(peerRequestCodec, { kind: "request", id: 1, request, identity: { kind: "nobody" } });
      leader.submit(request, caller, (reply) => {
        carry(peerReplyCodec, { kind: "reply", id: 1, of: request.kind, reply });
        done(reply);
      });
    },
  });
  const passwords = { hash: async () => SOME_HASH, matches: async () => false };
  const own = { name: "", clientUrls: [], peerUrls: [] };
  const context = new EtcdContext({
    driver,
    clock: hostClock,
    settings: { version: "", watchProgressMs: 1 },
    sha256: hostSha256,
    authenticator: new Authenticator(driver, passwords, await tokensFor("simple")),
    cluster: new Cluster({ driver, clock: hostClock, entropy: hostEntropy, own }),
  });
  const random = prng(SEED);
  const call = { signal: AbortSignal.abort(), requestBytes: 0 };
  const methods = [...etcdMethods(context, () => true).values()];
  for (let round = 0; round < 60; round++)
    for (const method of methods) {
      if (method.kind !== "unary") continue;
      const { request: of } = method;
      const message = randomMessage(of, random, 4);
      const decode = (): object =>
        round % 2 === 0
          ? of.decode(of.encode(message), true)
          : parseJson(of, JSON.stringify(toJson(of, message)));
      await Promise.allSettled([(async () => await method.run(decode(), call))()]);
    }
  assert.deepEqual(failures, []);
  for (const kind of ["range", "put", "txn", "compact", "hash", "leaseGrant", "auth"])
    assert.ok(kinds.has(kind), kind);
});
