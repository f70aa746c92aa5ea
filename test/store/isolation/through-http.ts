/**
 * Runs attacks through the keyspace route, as a user of one namespace. The store behind the route
 * checks no permissions. Its other namespaces hold marked copies of the attacked records.
 */
import assert from "node:assert/strict";
import { type Bytes, utf8 } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { DEADLINE_PREFIX, deadlineKey, parseDeadline } from "../../../src/contract/deadline.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import { type KeyValue, OPEN_END } from "../../../src/contract/requests.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import { type Attack, VICTIM } from "./mutate.ts";
import type { Sample, StoredRecord } from "./samples.ts";
import { HOME } from "./shared-store.ts";

const MARK = "VICTIM";
const DEADLINES_FIRED = 4;
const EVERYTHING = { key: OPEN_END, end: OPEN_END };
const OWN_KEY = new RegExp(`^(due/\\d{16}/)?${HOME}`);
/** The victims' deadlines are unreadable, so the handler's poller writes these notes at any time. */
const VICTIM_NOTE = new RegExp(`^(due/\\d{16}/)?(${VICTIM})?trouble/`);
const LEASE = /"lease":"[1-9]\d*"/g;
const procedures = procedureSet(allProcedures);

export interface Parties {
  /** The handler's own connection. */
  readonly root: Keyspace;
  /** A connection through the route, confined to `HOME`. */
  readonly tenant: Keyspace;
}

/**
 * Throws if the attack breaks a rule. Returns whether it ran without an error. With `steals`, its
 * arguments name the victim's lease.
 */
export async function checkThroughHttp(
  { root, tenant }: Parties,
  sample: Sample,
  attack: Attack,
  steals: boolean,
): Promise<boolean> {
  const grant = { kind: "leaseGrant", id: 0n, ttlMs: 60_000 } as const;
  await root.call({ kind: "deleteRange", ...EVERYTHING });
  const [{ id: own }, { id: foreign }] = [await tenant.call(grant), await root.call(grant)];
  await store(root, victimRecords(sample), foreign);
  const records = attack.records.map((each) => ({ ...each, key: (HOME + each.key) as Bytes }));
  await store(tenant, records, own).catch(requireRefusal);
  const before = await contents(root);

  const json = (JSON.stringify(attack.args) ?? "null").replace(
    LEASE,
    `"lease":"${steals ? foreign : own}"`,
  );
  const [args, prefix] = [JSON.parse(json) as never, attack.prefix as Bytes];
  const procedure = procedures.get(sample.procedure) ?? assert.fail();
  let reply = await tenant.run(procedure, args, { prefix }).catch(requireRefusal);
  if (procedure.isDeadline === true) {
    assert.equal("code" in reply && reply.code, "PROCEDURE_UNKNOWN", "a client called a deadline");
    // This stands for a procedure that passes its arguments on to a deadline without checks.
    reply = await root
      .run(procedure, args, { prefix: (HOME + prefix) as Bytes })
      .catch(requireRefusal);
  }
  await fireDeadlines(root);

  const after = await contents(root);
  assert.deepEqual(after.others, before.others, "a key outside the namespace changed");
  assert.ok(
    after.own.every(({ lease }) => lease !== foreign),
    "a key joined the victim's lease",
  );
  assert.ok(
    after.own.every(({ key, value }) => !(key + value).includes(MARK)),
    "a value leaks",
  );
  const shown = JSON.stringify(reply);
  assert.ok(!shown.includes(MARK), "a reply leaks");
  return !/"(failure|outcome)"/.test(shown);
}

/** Returns the error as data. It must be a definite refusal, not a timeout or a bug. */
function requireRefusal(error: unknown): object {
  assert.ok(QuorateError.is(error) && error.outcome === "definite", String(error));
  assert.doesNotMatch(error.code, /TIMEOUT|UNAVAILABLE/);
  return error.failure;
}

function victimRecords({ records, deadlineKeys }: Sample): readonly StoredRecord[] {
  return [VICTIM, ""].flatMap((victim) => [
    ...records.map(({ key, value, lease }) => ({
      key: (victim + key) as Bytes,
      value: value.replaceAll(':"', `:"${MARK}`) as Bytes,
      lease,
    })),
    ...records.map(({ key }) => ({
      key: (victim + key + MARK) as Bytes,
      value: utf8(MARK),
      lease: 0n,
    })),
    ...deadlineKeys.map(([atMs, object]) => ({
      key: deadlineKey(Math.ceil(atMs), victim + object),
      value: utf8("{}"),
      lease: 0n,
    })),
  ]);
}

async function store(
  keyspace: Keyspace,
  records: readonly StoredRecord[],
  lease: bigint,
): Promise<void> {
  const puts = [...new Map(records.map((each) => [each.key, each])).values()].map(
    (each) =>
      ({ kind: "put", key: each.key, value: each.value, lease: each.lease && lease }) as const,
  );
  while (puts.length > 0)
    await keyspace.call({ kind: "txn", compare: [], success: puts.splice(0, 128), failure: [] });
}

/** Runs the tenant's next deadlines now, because a real database cannot skip time. */
async function fireDeadlines(root: Keyspace): Promise<void> {
  const due = (await contents(root)).own.filter(({ key }) => key.startsWith(DEADLINE_PREFIX));
  for (const { key, value } of due.slice(0, DEADLINES_FIRED)) {
    const { procedure, args, prefix } = parseDeadline(key, value);
    assert.ok(prefix.startsWith(HOME), "a deadline would run outside the namespace");
    const target = procedures.get(procedure) ?? assert.fail(procedure);
    await root.run(target, args as never, { prefix: prefix as Bytes }).catch(requireRefusal);
  }
}

async function contents(root: Keyspace): Promise<Record<"own" | "others", readonly KeyValue[]>> {
  const { kvs } = await root.call({ kind: "range", ...EVERYTHING });
  const isOwn = ({ key }: KeyValue): boolean => OWN_KEY.test(key);
  return {
    own: kvs.filter(isOwn),
    others: kvs.filter((kv) => !isOwn(kv) && !VICTIM_NOTE.test(kv.key)),
  };
}
