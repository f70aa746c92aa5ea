/**
 * Tests authorisation at the replica. Each way of accessing keys is tried with every key range and
 * every permission set. The replica must deny exactly the requests that a key-by-key check denies.
 * A denied request must change nothing.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import type { KeyRange } from "../../../src/contract/auth.ts";
import { OPEN_END, type Reply, type Request } from "../../../src/contract/requests.ts";
import { GRANTS, KEYS, keysOf, isPermitted, RANGES } from "./matrix-inputs.ts";
import { Replica } from "./replica.ts";
import { BOUNDED, PROCEDURES, KEY_PATHS, type KeyPath } from "./key-paths.ts";

const denialCode = (reply: Reply): string | undefined =>
  reply.ok || reply.failure.code !== "PERMISSION_DENIED" ? undefined : reply.failure.code;

describe("authorisation", { timeout: 300_000 }, () => {
  let replica: Replica;
  let users: readonly string[];
  before(async () => {
    replica = await Replica.open(PROCEDURES);
    for (const key of KEYS) await replica.send({ kind: "put", key, value: "secret" as Bytes });
    const made: string[] = [];
    for (const { roles } of GRANTS) made.push(await replica.addUser(roles));
    users = made;
  });
  after(async () => {
    await replica.driver.close();
  });

  async function checkCell(
    keyPath: KeyPath,
    at: number,
    range: KeyRange,
  ): Promise<"allowed" | "denied"> {
    const grant = GRANTS[at] as (typeof GRANTS)[number];
    const keys = keyPath.single === true ? [range.key] : keysOf(range);
    const lease = keyPath.leased === true ? await replica.grantLease(keys) : 0n;
    const allowed = keyPath.needs.every((access) => isPermitted(grant, access, keys));
    const { revision } = replica.driver.status();
    const reply = await replica.send(
      keyPath.request(range, lease),
      replica.as(users[at] as string),
    );
    const place = `${keyPath.name}, ${JSON.stringify(range)}, ${grant.name}`;
    if (allowed) {
      assert.equal(denialCode(reply), undefined, `a permitted request was denied: ${place}`);
      return "allowed";
    }
    assert.equal(
      denialCode(reply),
      "PERMISSION_DENIED",
      `a forbidden request was allowed: ${place}`,
    );
    assert.equal(
      replica.driver.status().revision,
      revision,
      `a denied request changed the store: ${place}`,
    );
    return "denied";
  }

  for (const keyPath of [...KEY_PATHS, ...BOUNDED]) {
    test(`[AUTH-3] ${keyPath.name} requires permission (${RANGES.length} ranges, ${GRANTS.length} permission sets)`, async () => {
      const seen = { allowed: 0, denied: 0 };
      for (const range of RANGES) {
        if (keyPath.single === true && range.end !== undefined) continue;
        if (BOUNDED.includes(keyPath) && (range.end === undefined || range.end === OPEN_END))
          continue;
        for (let at = 0; at < GRANTS.length; at++) {
          // A put with a lease writes a key that is already attached to that lease.
          seen[await checkCell(keyPath, at, { key: range.key, end: range.end })]++;
        }
      }
      assert.ok(seen.allowed > 10 && seen.denied > 10, JSON.stringify(seen));
    });
  }

  test(`[AUTH-3] a watch requires read permission (${RANGES.length} ranges, ${GRANTS.length} permission sets)`, async () => {
    for (const { name: _, ...range } of RANGES) {
      if (range.end !== undefined && range.end !== OPEN_END && range.end <= range.key) continue;
      for (const [at, grant] of GRANTS.entries()) {
        const refused = await replica.watch(range, replica.as(users[at] as string));
        const expected = isPermitted(grant, "read", keysOf(range))
          ? undefined
          : "PERMISSION_DENIED";
        assert.equal(refused?.code, expected, `${JSON.stringify(range)}, ${grant.name}`);
      }
    }
  });

  test("[AUTH-3] listing leases requires read permission on every key", async () => {
    for (const [at, grant] of GRANTS.entries()) {
      const reply = await replica.send({ kind: "leases" }, replica.as(users[at] as string));
      const all = isPermitted(grant, "read", keysOf({ key: "\0" as Bytes, end: OPEN_END }));
      assert.equal(denialCode(reply), all ? undefined : "PERMISSION_DENIED", grant.name);
    }
  });

  test("[AUTH-4] [MOVE-10] only root may run maintenance, manage users or write the keys that store deadlines", async () => {
    const due = { key: "due/0000000000000001/x" as Bytes, value: "{}" as Bytes };
    const requests: readonly Request[] = [
      { kind: "compact", revision: 1 },
      { kind: "hash" },
      { kind: "hash", withAuth: true },
      { kind: "alarm", action: "activate", alarm: "CLOCK" },
      { kind: "alarm", action: "deactivate", alarm: "NOSPACE" },
      { kind: "auth", order: { kind: "disable" } },
      { kind: "auth", order: { kind: "addUser", name: "x" } },
      { kind: "move", step: { kind: "read", after: "" as Bytes } },
      { kind: "move", step: { kind: "close", id: "m", other: "x" } },
      { kind: "authShow", of: "state" },
      { kind: "authShow", of: "users" },
      { kind: "authShow", of: "user", name: "root" },
      { kind: "authShow", of: "role", name: "root" },
      { kind: "put", ...due },
      { kind: "txn", compare: [], success: [], failure: [{ kind: "put", ...due }] },
      {
        kind: "run",
        procedure: "test/store/auth/put@1",
        args: JSON.stringify({ key: due.key }) as Bytes,
      },
      // A request kind that this version of the server does not know.
      { kind: "novel" } as never,
    ];
    for (const [at, grant] of GRANTS.entries()) {
      for (const request of requests) {
        const reply = await replica.send(request, replica.as(users[at] as string));
        assert.equal(denialCode(reply), "PERMISSION_DENIED", `${request.kind}, ${grant.name}`);
      }
      const maintain = replica.driver.authorize(
        { kind: "maintain" },
        replica.as(users[at] as string),
      );
      assert.equal(maintain?.code, "PERMISSION_DENIED");
    }
  });
});
