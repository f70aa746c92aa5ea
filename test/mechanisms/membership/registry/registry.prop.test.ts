/** Compares the registry's procedures with a reference model. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../../src/base/bytes.ts";
import * as steps from "../../../../src/mechanisms/membership/registry/procedures.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";
import { fc } from "../../../support/properties.ts";

const prefix = "r/";
const small = fc.integer({ min: 1, max: 3 });
const operation = fc.record({
  kind: fc.constantFrom("register", "lease", "leave", "release", "tick", "end session"),
  address: fc.constantFrom("a", "b"),
  holder: fc.constantFrom("1", "2"),
  number: small,
  meta: small,
  takesOver: fc.boolean(),
});

interface Modelled {
  readonly meta: unknown;
  readonly holder?: string;
  readonly version?: number;
  readonly untilMs?: number;
}

function read({ kvs }: ProcedureStore): { epoch: number; members: Map<string, unknown> } {
  const members = new Map<string, unknown>();
  for (const kv of kvs.values())
    if (kv.key.startsWith(prefix + steps.MEMBERS))
      members.set(kv.key.slice(-1), steps.memberRecord.decode(kv).meta);
  const mark = kvs.get((prefix + steps.MARK) as Bytes);
  return { members, epoch: (mark ? steps.markRecord.decode(mark).mark : 0) - members.size };
}

test("[REG-2] [REG-4] [REG-7] the members equal the model's, and the epoch grows exactly when one changes", async () => {
  await fc.assert(
    fc.property(fc.array(operation, { maxLength: 40 }), (operations) => {
      const [store, model] = [new ProcedureStore(), new Map<string, Modelled>()];
      const removeWhere = (ends: (each: Modelled) => boolean): boolean =>
        [...model].filter(([key, each]) => ends(each) && model.delete(key)).length > 0;
      for (const { kind, address, holder, number, meta, takesOver } of operations) {
        const [before, old] = [read(store).epoch, model.get(address)];
        const member = { prefix, address, meta, healthy: true, by: "test" };
        let hasChanged: boolean;
        if (kind === "register") {
          store.run(steps.register, {
            ...member,
            holder,
            lease: holder,
            version: number,
            takesOver,
          });
          hasChanged = old?.holder === holder ? number > Number(old.version) : !old || takesOver;
          if (hasChanged) model.set(address, { meta, holder, version: number });
        } else if (kind === "lease") {
          store.run(steps.lease, { ...member, ttlMs: number });
          hasChanged = old?.untilMs === undefined || old.meta !== meta;
          model.set(address, { meta, untilMs: store.now + number });
        } else if (kind === "tick") {
          store.tick(number);
          hasChanged = removeWhere(({ untilMs = Infinity }) => untilMs <= store.now);
        } else if (kind === "end session") {
          for (const kv of store.kvs.values())
            if (kv.lease === BigInt(holder)) store.kvs.delete(kv.key);
          hasChanged = removeWhere((each) => each.holder === holder);
        } else {
          const named = kind === "leave" ? holder : undefined;
          hasChanged = removeWhere((each) => each === old && each.holder === named);
          assert.equal(store.run(steps.leave, { prefix, address, holder: named }), hasChanged);
        }
        const { epoch, members } = read(store);
        assert.deepEqual(members, new Map([...model].map(([key, each]) => [key, each.meta])));
        assert.equal(Math.sign(epoch - before), Number(hasChanged));
        const leases = [...model.values()].filter(({ untilMs }) => untilMs !== undefined).length;
        assert.equal(store.kvs.size, model.size + 2 * leases + Number(epoch > 0));
      }
    }),
  );
});
