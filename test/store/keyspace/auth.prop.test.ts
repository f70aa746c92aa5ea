/**
 * Compares users and roles with the reference model across commits, rollbacks, log replay and
 * snapshots.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../src/base/codec.ts";
import { prng } from "../../../src/base/prng.ts";
import { SYSTEM } from "../../../src/contract/auth.ts";
import type { AuthShowRequest } from "../../../src/contract/requests.ts";
import { showAuth, userHash } from "../../../src/store/keyspace/auth/show.ts";
import { namesOf } from "../../../src/store/keyspace/auth/users.ts";
import { Base } from "../../../src/store/keyspace/base.ts";
import { decodeEntry, encodeEntry } from "../../../src/store/keyspace/entry-codec.ts";
import { exportWork } from "../../../src/store/keyspace/snapshot/export.ts";
import { Importer } from "../../../src/store/keyspace/snapshot/import.ts";
import { AuthModel } from "./auth-model.ts";
import { randomAuthCommand, ROLES, USERS } from "./auth-generators.ts";
import { HeadFixture } from "./head-fixture.ts";

const QUERIES: readonly AuthShowRequest[] = [
  { kind: "authShow", of: "state" },
  { kind: "authShow", of: "users" },
  { kind: "authShow", of: "roles" },
  ...USERS.map((name) => ({ kind: "authShow", of: "user", name }) as const),
  ...ROLES.map((name) => ({ kind: "authShow", of: "role", name }) as const),
];

/** Returns the results of all `QUERIES`. */
function queryAll(base: Base): readonly unknown[] {
  return QUERIES.map((query) => {
    const result = showAuth(base.users, query, 0);
    return "code" in result ? result.details : result;
  });
}

function queryModel(model: AuthModel): readonly unknown[] {
  const { enabled, revision: authRevision } = model;
  const nothing = { revision: 0, enabled, authRevision, names: [], permissions: [] };
  const byKey = (a: { readonly key: string }, b: { readonly key: string }): number =>
    a.key < b.key ? -1 : a.key > b.key ? 1 : 0;
  return QUERIES.map(({ of, name = "" }) => {
    const user = model.users.find((each) => each.name === name);
    const role = model.roles.find((each) => each.name === name);
    switch (of) {
      case "state":
        return nothing;
      case "users":
        return { ...nothing, names: namesOf(model.users) };
      case "roles":
        return { ...nothing, names: namesOf(model.roles) };
      case "user":
        if (user === undefined) return { reason: "userMissing" };
        return { ...nothing, names: [...user.roles].sort() };
      case "role": {
        if (role === undefined) return { reason: "roleMissing" };
        return { ...nothing, permissions: [...role.permissions].sort(byKey) };
      }
    }
  });
}

function restoreFromSnapshot(base: Base): Base {
  const importer = new Importer();
  for (const record of exportWork(base)) importer.add(record);
  return importer.take();
}

for (let seed = 1; seed <= 60; seed++) {
  test(`[AUTH-2] auth commands have the same results and errors as in the reference model (seed ${seed})`, () => {
    const random = prng(seed);
    const fixture = new HeadFixture();
    const follower = new Base();
    const committed = { model: new AuthModel() };
    let head = committed.model.copy();
    for (let step = 0; step < 120; step++) {
      const order = randomAuthCommand(random);
      const refused = head.copy().apply(order);
      const reply = fixture.head.evaluate(
        { kind: "auth", order },
        undefined,
        fixture.time,
        SYSTEM,
      ).reply;
      if (refused === undefined) {
        head.apply(order);
        assert.ok(reply.ok, reply.ok ? "" : `${order.kind}: ${reply.failure.what}`);
        assert.deepEqual(reply.response, { revision: 1, authRevision: head.revision });
      } else {
        assert.ok(!reply.ok, `${order.kind} should have been refused: ${refused}`);
        assert.equal(reply.failure.details?.["reason"], refused);
      }
      if (random.chance(1, 12)) {
        fixture.head.rollback();
        head = committed.model.copy();
      }
      if (random.chance(1, 3)) {
        const transactions = fixture.head.seal(++fixture.index);
        const writer = new ByteWriter();
        const entry = { index: fixture.index, term: 1, time: fixture.time, transactions };
        encodeEntry(writer, entry);
        fixture.base.apply(entry, fixture.time);
        fixture.head.committed(fixture.index);
        follower.apply({ index: entry.index, term: entry.term, ...decodeEntry(writer.view()) }, 0);
        committed.model = head.copy();
        assert.deepEqual(queryAll(fixture.base), queryModel(committed.model));
      }
    }
    // The follower and a restored snapshot must have exactly the leader's users and roles.
    assert.equal(userHash(follower.users), userHash(fixture.base.users));
    assert.equal(follower.users.bytes, fixture.base.users.bytes);
    const restored = restoreFromSnapshot(fixture.base);
    assert.equal(userHash(restored.users), userHash(fixture.base.users));
    assert.deepEqual(queryAll(restored), queryAll(fixture.base));
    assert.equal(restored.bytes, fixture.base.bytes);
    assert.equal(fixture.base.revision, 1, "auth commands must not advance the keyspace revision");
  });
}
