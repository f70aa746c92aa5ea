/** Tests that every primitive checks the backend's guarantee when a handle is created, and only then. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../src/base/assert.ts";
import type { Guarantee } from "../../../src/contract/guarantee.ts";
import { descriptors } from "../../../src/mechanisms/descriptors.ts";
import { yjsDocument } from "../../../src/sdk/hocuspocus/yjs-document.ts";
import { connect, QuorateError } from "../../../src/sdk/index.ts";
import { Quorate } from "../../../src/sdk/quorate.ts";
import type { Methods } from "../../mechanisms/profile.ts";
import { PROFILES } from "../../mechanisms/profiles.ts";
import { call, callsOf } from "./methods.ts";

/** Returns a connection, and a function that makes its backend best-effort. */
async function connectFalling(): Promise<{ q: Quorate; fall: () => void }> {
  const { keyspace, identity } = (await connect("memory:")).commitment;
  const guarantee: Guarantee = { ...keyspace.guarantee };
  const q = new Quorate({ ...keyspace, guarantee }, { identity, sessionTtlMs: 10_000 });
  return { q, fall: () => void Object.assign(guarantee, { consistency: "best-effort" }) };
}

test("[API-4] every primitive that needs a linearizable backend refuses a weaker one", async () => {
  const { q, fall } = await connectFalling();
  fall();
  const unchecked: string[] = [];
  for (const { name, requires } of descriptors) {
    if (requires.consistency !== "linearizable") continue;
    try {
      for (const [on, method, given] of callsOf(await must(PROFILES[name], name).withOptions(q)))
        if (on === q) await call(on, method, given);
      unchecked.push(name);
    } catch (error) {
      if (!QuorateError.is(error, "GUARANTEE")) throw error;
    }
  }
  await q.close();
  assert.deepEqual(unchecked, []);
});

test("[RDG-3] no method of an existing handle fails because the guarantee has fallen", async () => {
  const { q, fall } = await connectFalling();
  const table: Methods[] = [[yjsDocument(q, "a"), "read restore:a"]];
  for (const { withOptions } of Object.values(PROFILES)) table.push(...(await withOptions(q)));
  fall();
  const refused: string[] = [];
  // The methods of the connection create new handles. Closing ends the calls that wait.
  const calls = callsOf(table)
    .filter(([on]) => on !== q)
    .map(([on, method, given]) =>
      call(on, method, given).catch((error: unknown) => {
        if (QuorateError.is(error, "GUARANTEE")) refused.push(`${error.object} ${method}`);
      }),
    );
  await q.kv.put("after", "the calls");
  await q.close();
  await Promise.all(calls);
  assert.deepEqual(refused, []);
});
