/** Compares `etcdserverpb.Maintenance` and `Cluster` with a real etcd. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import { MAINTENANCE, CLUSTER } from "../../../src/wire/etcd/cluster.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { etcdMissing } from "../../backends/etcd/etcd-process.ts";
import type { GrpcClient } from "./grpc-client.ts";
import { outcome, TwoServers } from "./two-servers.ts";

const b = (text: string): Bytes => text as Bytes;
const [ACTIVATE, DEACTIVATE] = [1, 2];
const [NOSPACE, CORRUPT] = [1, 2];

/** Drops the reply's header, which etcd 3.4 omits and later versions include. */
const headless = (answer: unknown): unknown => ({ ...(answer as object), header: undefined });

describe("Maintenance compared with etcd", { timeout: 240_000, skip: etcdMissing }, () => {
  const two = new TwoServers();
  const put = (client: GrpcClient): Promise<unknown> =>
    outcome(client.call(METHODS.put, { key: b("a"), value: b("1") }));

  test("[MNT-1] the status reports the leader and the active alarms", async () => {
    await two.compare("status", async ({ client, name }) => {
      const status = async (): Promise<unknown> => {
        const { version, dbSize, dbSizeInUse, raftIndex, raftAppliedIndex, ...rest } =
          await client.call(METHODS.status, {});
        assert.match(version, /^3\.\d+\.\d+$/);
        assert.ok(dbSize >= dbSizeInUse);
        assert.equal(raftIndex, raftAppliedIndex);
        const errors = rest.errors.map((each) => each.replace(/memberID:\d+/, "memberID:#"));
        assert.ok(rest.raftTerm > 0 && rest.raftTerm === rest.header?.raftTerm, name);
        return { ...rest, raftTerm: 0, errors };
      };
      const seen = [await status()];
      const { leader: memberId } = await client.call(METHODS.status, {});
      await client.call(METHODS.alarm, { action: ACTIVATE, memberId, alarm: NOSPACE });
      seen.push(await status());
      await client.call(METHODS.alarm, { action: DEACTIVATE, memberId, alarm: NOSPACE });
      seen.push(await status());
      return seen;
    });
  });

  test("[MNT-2] a NOSPACE alarm is listed and blocks new data until it is cleared", async () => {
    await two.compare("alarms", async ({ client }) => {
      const seen: unknown[] = [];
      const { leader: memberId } = await client.call(METHODS.status, {});
      const alarm = async (action: number, kind: number): Promise<void> => {
        const request = { action, memberId, alarm: kind };
        seen.push(headless(await outcome(client.call(METHODS.alarm, request))));
      };
      await put(client);
      await alarm(0, 0);
      await alarm(ACTIVATE, NOSPACE);
      await alarm(ACTIVATE, NOSPACE);
      await alarm(0, 0);
      await alarm(0, CORRUPT);
      seen.push(await put(client));
      seen.push(await outcome(client.call(METHODS.leaseGrant, { ttl: 10 })));
      const op = { put: { key: b("b"), value: b("1") } };
      seen.push(await outcome(client.call(METHODS.txn, { success: [op] })));
      const { header } = await client.call(METHODS.range, { key: b("a") });
      seen.push(await outcome(client.call(METHODS.deleteRange, { key: b("a") })));
      await client.call(METHODS.compact, { revision: header?.revision });
      await alarm(0, 0);
      await alarm(DEACTIVATE, NOSPACE);
      await alarm(DEACTIVATE, NOSPACE);
      seen.push(await put(client));
      return seen;
    });
  });

  test("[MNT-2] an alarm is cleared with the member id that raised it, also with 0", async () => {
    await two.compare("alarms of any id", async ({ client }) => {
      const seen: unknown[] = [];
      for (const memberId of [0n, 123n])
        for (const action of [ACTIVATE, DEACTIVATE]) {
          await client.call(METHODS.alarm, { action, memberId, alarm: NOSPACE });
          seen.push(await put(client));
        }
      return seen;
    });
  });

  test("[MNT-3] the hash changes with the data, and hashing a compacted or future revision fails", async () => {
    await two.compare("hashes", async ({ client }) => {
      const seen: unknown[] = [];
      const hash = async (revision = 0): Promise<number> => {
        const answer = await outcome(client.call(METHODS.hashKv, { revision }));
        const { hash: value = 0, ...rest } = answer as { readonly hash?: number };
        seen.push(rest);
        return value;
      };
      const first = await hash();
      const again = await hash();
      await put(client);
      const { header } = await client.call(METHODS.range, { key: b("a") });
      const revision = header?.revision ?? 0;
      const changed = await hash();
      seen.push([first === again, changed === first, (await hash(revision)) === changed]);
      await hash(revision + 1);
      await client.call(METHODS.compact, { revision, physical: true });
      await hash(revision);
      await hash(revision - 1);
      await put(client);
      await hash();
      const { hash: whole, ...rest } = await client.call(MAINTENANCE.hash, {});
      return [...seen, whole !== 0, rest];
    });
  });

  test("[MNT-4] Defragment succeeds, and MoveLeader accepts the leader's id but rejects unknown ids", async () => {
    await two.compare("care", async ({ client }) => {
      const { leader: targetId } = await client.call(METHODS.status, {});
      return [
        headless(await client.call(MAINTENANCE.defragment, {})),
        headless(await outcome(client.call(MAINTENANCE.moveLeader, { targetId }))),
        await outcome(client.call(MAINTENANCE.moveLeader, { targetId: 7n })),
        await outcome(client.call(MAINTENANCE.moveLeader, {})),
      ];
    });
  });

  test("[CLU-1] a standalone server lists itself with a usable client URL", async () => {
    await two.compare("members", async ({ client, endpoint }) => {
      const { header, members } = await client.call(CLUSTER.list, {});
      return [
        header,
        members.map(({ clientUrls, ...rest }) => {
          assert.deepEqual(clientUrls, [`http://${endpoint}`]);
          assert.equal(rest.peerUrls.length, 1);
          return { ...rest, peerUrls: [] };
        }),
      ];
    });
  });

  test("[CLU-2] invalid membership changes fail with etcd's errors", async () => {
    await two.compare("changes", async ({ client }) => {
      const id = (await client.call(METHODS.status, {})).leader;
      const peerUrls = ["http://127.0.0.1:1"];
      return [
        await outcome(client.call(CLUSTER.remove, { id: 7n })),
        await outcome(client.call(CLUSTER.promote, { id: 7n })),
        await outcome(client.call(CLUSTER.promote, { id })),
        await outcome(client.call(CLUSTER.update, { id: 7n, peerUrls })),
        await outcome(client.call(CLUSTER.add, { peerUrls: ["zzz"] })),
        await outcome(client.call(CLUSTER.add, {})),
        await outcome(client.call(CLUSTER.remove, { id })),
      ];
    });
  });
});
