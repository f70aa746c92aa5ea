/** Compares `v3lockpb` and `v3electionpb` with a real etcd. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { ELECTION, LOCK, type LeaderResponse } from "../../../src/wire/etcd/concurrency.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { etcdMissing } from "../../backends/etcd/etcd-process.ts";
import { RawClient, type GrpcStream, type GrpcClient } from "./grpc-client.ts";
import { frame } from "../../../src/server/grpc/framing.ts";
import { outcome, TwoServers } from "./two-servers.ts";

const b = (text: string): Bytes => text as Bytes;
/** The deadline for calls that wait for a lock or for leadership. */
const WAIT_MS = 80_000;

async function grantLease(client: GrpcClient, id: bigint, ttl = 60): Promise<bigint> {
  return (await client.call(METHODS.leaseGrant, { id, ttl })).id;
}

/** Resolves when `count` keys are under `prefix`. */
async function waitForContenders(client: GrpcClient, prefix: string, count: number): Promise<void> {
  const range = { key: b(`${prefix}/`), rangeEnd: b(`${prefix}0`), countOnly: true };
  while ((await client.call(METHODS.range, range)).count !== count);
}

/** Returns the current revision. A waiter that joins and leaves the queue raises it by two. */
async function revision(client: GrpcClient): Promise<number> {
  const { header } = await client.call(METHODS.range, { key: b("none") });
  return header?.revision ?? 0;
}

describe("Lock and Election compared with etcd", { timeout: 240_000, skip: etcdMissing }, () => {
  const two = new TwoServers();

  const lock = (client: GrpcClient, name: string, id: bigint): Promise<unknown> =>
    outcome(client.call(LOCK.lock, { name: b(name), lease: id }, WAIT_MS));

  test("[V3L-1] a lock has one holder at a time and is granted in request order", async () => {
    await two.compare("locks", async ({ client }) => {
      const ids = [101n, 102n, 103n];
      for (const id of ids) await grantLease(client, id);
      const seen: unknown[] = [await lock(client, "l", 101n)];
      seen.push(await lock(client, "l", 101n));
      const order: bigint[] = [];
      const waiting = [];
      for (const [at, id] of ids.slice(1).entries()) {
        waiting.push(lock(client, "l", id).then((answer) => [order.push(id), answer]));
        await waitForContenders(client, "l", at + 2);
      }
      seen.push(await client.call(METHODS.range, { key: b("l/"), rangeEnd: b("l0") }));
      seen.push(await client.call(LOCK.unlock, { key: b("l/65") }));
      seen.push(await waiting[0], [...order]);
      // Revoking the second holder's lease passes the lock to the third client.
      await client.call(METHODS.leaseRevoke, { id: 102n });
      seen.push(await waiting[1], order);
      seen.push(await client.call(LOCK.unlock, { key: b("l/67") }));
      return seen;
    });
  });

  test("[V3L-2] lock errors, default leases and negative lease ids match etcd", async () => {
    await two.compare("refusals", async ({ client }) => {
      const seen: unknown[] = [
        await lock(client, "r", 404n),
        await outcome(client.call(LOCK.unlock, { key: b("") })),
        await client.call(LOCK.unlock, { key: b("nothing") }),
      ];
      await grantLease(client, -5n);
      seen.push(await lock(client, "minus", -5n));
      const { key } = await client.call(LOCK.lock, { name: b("own") });
      const [held] = (await client.call(METHODS.range, { key })).kvs;
      const name = `own/${BigInt(held?.lease ?? 0n).toString(16)}`;
      const { grantedTtl } = await client.call(METHODS.leaseTimeToLive, { id: held?.lease });
      return [...seen, key === name, grantedTtl];
    });
  });

  test("[V3L-3] a lock call that times out or disconnects leaves no key behind", async () => {
    await two.compare("abandoned calls", async ({ client, endpoint }) => {
      await grantLease(client, 111n);
      await grantLease(client, 112n);
      const first = await lock(client, "g", 111n);
      const since = await revision(client);
      // On a busy machine, the deadline may pass before the call joins the queue. If so, retry with
      // a longer deadline.
      for (let timeMs = 300; (await revision(client)) < since + 2; timeMs *= 2) {
        const late = await client.expectError(LOCK.lock, { name: b("g"), lease: 112n }, timeMs);
        // Either the client or etcd may notice the deadline first, and their messages differ.
        assert.match(late.details, /deadline exceeded/i);
        await waitForContenders(client, "g", 1);
      }
      const raw = new RawClient(endpoint);
      const stream = raw.open(LOCK.lock.path);
      stream.on("error", () => {});
      stream.write(frame(LOCK.lock.request, { name: b("g"), lease: 112n }));
      stream.end();
      await waitForContenders(client, "g", 2);
      raw.close();
      await waitForContenders(client, "g", 1);
      return [first];
    });
  });

  test("[V3E-1] campaign, proclaim, resign and the change of leader match etcd", async () => {
    await two.compare("election", async ({ client }) => {
      const seen: unknown[] = [];
      await grantLease(client, 121n);
      await grantLease(client, 122n);
      const name = b("e");
      const leader = (): Promise<unknown> => outcome(client.call(ELECTION.leader, { name }));
      seen.push(await leader());
      const one = await client.call(ELECTION.campaign, { name, lease: 121n, value: b("1") });
      seen.push(one, await leader());
      seen.push(
        await client.call(ELECTION.campaign, { name, lease: 121n, value: b("again") }),
        await leader(),
      );
      const two2 = outcome(
        client.call(ELECTION.campaign, { name, lease: 122n, value: b("2") }, WAIT_MS),
      );
      await waitForContenders(client, "e", 2);
      seen.push(await client.call(ELECTION.proclaim, { leader: one.leader, value: b("1b") }));
      seen.push(await leader());
      seen.push(await client.call(ELECTION.resign, { leader: one.leader }));
      seen.push(await two2, await leader());
      seen.push(
        await outcome(client.call(ELECTION.proclaim, { leader: one.leader, value: b("late") })),
        await outcome(client.call(ELECTION.resign, { leader: one.leader })),
        await outcome(client.call(ELECTION.proclaim, { value: b("x") })),
        await outcome(client.call(ELECTION.resign, {})),
        await outcome(client.call(ELECTION.proclaim, { leader: { rev: 3 } })),
        await outcome(client.call(ELECTION.campaign, { name, lease: 404n })),
      );
      return seen;
    });
  });

  test("[V3E-2] an observer receives every new leader and every proclaimed value", async () => {
    await two.compare("observer", async ({ client }) => {
      const name = b("o");
      const observer = client.openStream(ELECTION.observe) as GrpcStream<object, LeaderResponse>;
      observer.send({ name });
      observer.finish();
      await grantLease(client, 131n);
      await grantLease(client, 132n);
      const seen: unknown[] = [];
      // The observation starts before the election gets its first leader.
      const first = await client.call(ELECTION.campaign, { name, lease: 131n, value: b("1") });
      seen.push((await observer.next()).kv);
      await client.call(ELECTION.proclaim, { leader: first.leader, value: b("2") });
      seen.push((await observer.next()).kv);
      const second = client.call(ELECTION.campaign, { name, lease: 132n, value: b("3") }, WAIT_MS);
      await waitForContenders(client, "o", 2);
      await client.call(ELECTION.resign, { leader: first.leader });
      seen.push((await second).leader, (await observer.next()).kv);
      await client.call(METHODS.leaseRevoke, { id: 132n });
      await client.call(METHODS.put, { key: b("o/x"), value: b("by hand") });
      seen.push((await observer.next()).kv);
      observer.cancel();
      assert.equal((await observer.end())?.code, 1);
      return seen;
    });
  });
});
