/**
 * A service attacks three small servers, through the leader and a follower, natively and through
 * the etcd API. It sends 400 mutated requests and 100 valid ones, multiplied by `SIZE_FACTOR`.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prng, type Prng } from "../../../src/base/prng.ts";
import type { AuthCommand } from "../../../src/contract/auth.ts";
import { prefixRange } from "../../../src/contract/range.ts";
import type { Request } from "../../../src/contract/requests.ts";
import { connect } from "../../../src/sdk/index.ts";
import { forgeInventory, joinForgedShards } from "../../store/budgets/forged.ts";
import { b, put } from "../../store/keyspace/head-fixture.ts";
import { EFFORT_FACTOR, SEED, SIZE_FACTOR } from "../../support/effort.ts";
import { until } from "../../support/until.ts";
import { ProcessCluster, type Process } from "../cluster/processes.ts";
import { CHEAP_HASH, PASSWORD, ServiceClient } from "./service-client.ts";
import { HOME, serviceRequest } from "./service-requests.ts";

const REQUESTS = 500 * SIZE_FACTOR;
const AT_ONCE = 8;
const USERS: readonly AuthCommand[] = [
  { kind: "addUser", name: "root", password: CHEAP_HASH },
  { kind: "grantRole", name: "root", role: "root" },
  { kind: "addUser", name: "a", password: CHEAP_HASH },
  { kind: "addRole", name: "a" },
  { kind: "grantPermission", name: "a", permission: { access: "readwrite", ...prefixRange(HOME) } },
  { kind: "grantRole", name: "a", role: "a" },
  { kind: "enable" },
];

test(
  `[AUTH-24] mutated requests of a service end no member, and each starts again within its heap (seed ${SEED})`,
  { timeout: 600_000 * Math.max(1, EFFORT_FACTOR) },
  async (t) => {
    const cluster = await ProcessCluster.start(3, {
      flags: ["--quota-bytes", "64m", "--election-ms", "5000"],
      wrapper: ["env", "NODE_OPTIONS=--max-old-space-size=160"],
    });
    t.after(() => cluster.close());
    const leader = await cluster.leader();
    const requireAlive = (): void => {
      for (const { name, hasEnded, output } of cluster.members)
        assert.ok(!hasEnded, `${name} has ended: ${output.slice(-3_000)}`);
    };
    const connectAs = (user?: string) =>
      connect(cluster.url, {
        credentials: user === undefined ? undefined : { user, password: PASSWORD },
        logger: { warn: () => {} },
        // An election can take 10 s here, which is as long as a default session.
        sessionTtlMs: 60_000,
      });
    {
      await using admin = await connectAs();
      for (const order of USERS) await admin.commitment.keyspace.call({ kind: "auth", order });
    }
    {
      await using service = await connectAs("a");
      await assert.rejects(joinForgedShards(service.namespace("a")), { code: "TOO_LARGE" });
      await forgeInventory(service.namespace("a"), 100);
    }

    const targets = [leader, cluster.members.find((each) => each !== leader) as Process];
    const clients = targets.map(({ client }) => new ServiceClient(client));
    t.after(() => clients.forEach((client) => client.close()));
    await storeLargeReplies(clients[0] as ServiceClient);
    const outcomes = new Map<string, number>();
    let sent = 0;
    const attack = async (random: Prng): Promise<void> => {
      while (sent++ < REQUESTS) {
        const outcome = await random.pick(clients).send(serviceRequest(sent, random), random);
        outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
        requireAlive();
      }
    };
    await Promise.all(
      Array.from({ length: AT_ONCE }, (_, at) => attack(prng(SEED * AT_ONCE + at))),
    );
    t.diagnostic(
      [...outcomes]
        .sort(([a], [b]) => a.localeCompare(b))
        .map((each) => each.join(" "))
        .join(", "),
    );
    for (const api of ["native", "grpc", "json"])
      assert.ok((outcomes.get(`${api} ok`) ?? 0) > REQUESTS / 50, `few requests of ${api} ran`);

    await Promise.all(cluster.members.map((member) => member.kill()));
    await Promise.all(cluster.members.map((member) => member.start()));
    await using root = await connectAs("root");
    const { keyspace } = root.commitment;
    const status = await until(
      () => keyspace.call({ kind: "status" }).catch(() => undefined),
      () => "a leader",
    );
    t.diagnostic(`${status.bytes} bytes in ${status.keys} keys and ${status.leases} leases`);
    assert.ok(
      (
        await root
          .namespace("b")
          .lock("l")
          .tryRun(() => {}, { timeoutMs: 60_000 })
      ).ok,
    );
    requireAlive();
  },
);

/** Sends 7 KB of requests whose unacknowledged replies have 280 MB. */
async function storeLargeReplies(client: ServiceClient): Promise<void> {
  const reads = Array.from({ length: 8 }, () => ({ kind: "range", key: b(`${HOME}v`) }) as const);
  const success = [...reads, put(`${HOME}w`, "")];
  const request: Request = { kind: "txn", compare: [], failure: [], success };
  await client.native(put(`${HOME}v`, "x".repeat(500_000)));
  await client.native({ kind: "callerOpen", id: 99n });
  for (let sequence = 1; sequence <= 70; sequence++)
    await client.native(request, { id: 99n, sequence, firstUnacked: 1 });
}
