/** Compares `etcdserverpb.Lease` with a real etcd. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import {
  METHODS,
  type LeaseGrantRequest,
  type LeaseId,
  type LeaseTimeToLiveResponse,
} from "../../../src/wire/etcd/messages.ts";
import type { Init } from "../../../src/wire/protobuf.ts";
import { etcdMissing } from "../../backends/etcd/etcd-process.ts";
import { outcome, TwoServers } from "./two-servers.ts";

const b = (text: string): Bytes => text as Bytes;

describe("Lease compared with etcd", { timeout: 240_000, skip: etcdMissing }, () => {
  const two = new TwoServers();

  test("[LSE-1] granting, querying and revoking leases gives the same replies and errors as etcd", async () => {
    await two.compare("grants", async ({ client }) => {
      const seen: unknown[] = [];
      const grant = async (request: Init<LeaseGrantRequest>): Promise<unknown> => {
        const answer = await outcome(client.call(METHODS.leaseGrant, request));
        seen.push(answer);
        return answer;
      };
      await grant({ ttl: 100, id: 5n });
      await grant({ ttl: 100, id: 5n });
      await grant({ ttl: 0, id: 6n });
      await grant({ ttl: -7, id: 7n });
      await grant({ ttl: 100, id: -6n });
      await grant({ ttl: 9_000_000_001, id: 8n });
      await grant({ ttl: 9_000_000_000, id: 9n });
      await grant({ ttl: Number.MAX_SAFE_INTEGER, id: 10n });
      await grant({ ttl: Number.MIN_SAFE_INTEGER, id: 11n });
      const chosen = (await grant({ ttl: 50 })) as { readonly id: bigint };
      assert.ok(chosen.id > 0n);
      const live = (id: bigint, keys = false): Promise<unknown> =>
        outcome(client.call(METHODS.leaseTimeToLive, { id, keys }));
      await client.call(METHODS.put, { key: b("l/b"), value: b("1"), lease: 5n });
      await client.call(METHODS.put, { key: b("l/a"), value: b("1"), lease: 5n });
      // Round the TTL, which depends on timing. Sort the keys, which etcd returns in any order.
      const round = (found: unknown): unknown => {
        const { ttl, keys, ...rest } = found as LeaseTimeToLiveResponse;
        return { ...rest, keys: keys.toSorted(), ttl: ttl < 0 ? ttl : Math.ceil((ttl + 1) / 10) };
      };
      seen.push(round(await live(5n)), round(await live(5n, true)), await live(404n, true));
      await client.call(METHODS.put, { key: b("l/b"), value: b("2") });
      seen.push(round(await live(5n, true)));
      const { leases } = await client.call(METHODS.leaseLeases, {});
      // The leases with the minimum TTL may have expired by now.
      const lasting = leases.map(({ id }) => id).filter((id) => ![6n, 7n, 11n].includes(id));
      seen.push(lasting.toSorted((one, other) => (one < other ? -1 : 1)));
      seen.push(lasting.filter((id) => id === 5n || id === chosen.id).indexOf(5n));
      for (const id of [5n, 5n, 404n])
        seen.push(await outcome(client.call(METHODS.leaseRevoke, { id })));
      seen.push(await client.call(METHODS.range, { key: b("l/"), rangeEnd: b("l0") }));
      return seen;
    });
  });

  test("[LSE-2] a keep-alive stream renews a lease and returns a TTL of 0 for an unknown lease", async () => {
    await two.compare("keep alive", async ({ client }) => {
      const seen: unknown[] = [];
      await client.call(METHODS.leaseGrant, { ttl: 30, id: 31n });
      const stream = client.openStream<LeaseId, object>(METHODS.leaseKeepAlive);
      for (const id of [31n, 32n, 31n]) {
        stream.send({ id });
        seen.push(await stream.next());
      }
      stream.finish();
      seen.push(await stream.end());
      return seen;
    });
  });

  test("[LSE-3] the keys of an expired lease are deleted in one revision", async () => {
    await two.compare("expiry", async ({ client }) => {
      const { id } = await client.call(METHODS.leaseGrant, { ttl: 1 });
      const success = ["e/b", "e/a"].map((key) => ({
        put: { key: b(key), value: b("1"), lease: id },
      }));
      const written = await client.call(METHODS.txn, { success });
      const startRevision = (written.header?.revision ?? 0) + 1;
      const watch = client.openStream(METHODS.watch);
      watch.send({ create: { key: b("e/"), rangeEnd: b("e0"), prevKv: true, startRevision } });
      await watch.next();
      const { events, header } = await watch.next();
      watch.cancel();
      return [events, header, await client.call(METHODS.leaseTimeToLive, { id })];
    });
  });
});
