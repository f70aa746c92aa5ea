/** Conformance tests for `q.guard`. */
import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { QuorateError } from "../../../../src/base/errors.ts";
import { protocolHandler } from "../../../../src/protocol/index.ts";
import { variants } from "../../../conformance/variants.ts";
import { definite, onVariant } from "../../fixture.ts";

for (const variant of variants) {
  onVariant("guard", variant, (test) => {
    test("[GRD-1] [GRD-2] [GRD-3] the stored guard rejects a stale token from any session", async ({
      a,
      b,
    }) => {
      const first = await a.lock("guarded").acquire();
      const one = a.guard("report");
      assert.equal(await one.last(), undefined);
      await one.admit({ token: first.token, holder: first.key });
      await one.admit({ token: first.token, holder: first.key });
      const stale = definite("STALE_TOKEN", "guard report");
      await assert.rejects(b.guard("report").admit({ token: first.token, holder: "x" }), stale);
      await first.release();
      const second = await b.lock("guarded").acquire();
      await b.guard("report").admit({ token: second.token, holder: second.key });
      await assert.rejects(one.admit({ token: first.token, holder: first.key }), stale);
      assert.deepEqual(await one.last(), { token: second.token, holder: second.key });
      await assert.rejects(one.admit({ token: 0.5, holder: "x" }), { code: "INVALID" });
      await second.release();
      assert.equal((await one.delete()).ok, true);
      assert.equal((await one.delete()).ok, false);
    });

    test("[HIS-60] a check neither deletes a guard nor raises its token", async ({ a }) => {
      const { fetch } = protocolHandler(a, { authorize: () => ({ access: "write" }) });
      const [name, owner] = ["checked", { token: 5, holder: "ann" }];
      await a.guard(name).admit(owner);
      for (const [method, input, reason] of [
        ["guard/delete", { name }, undefined],
        ["guard/delete", { name: "absent" }, "not-found"],
        ["guard/admit", { name, token: 9, holder: "bob" }, undefined],
        ["guard/admit", { name, token: 4, holder: "bob" }, "STALE_TOKEN"],
      ] as const) {
        const headers = { "content-type": "application/json" };
        const init = { method: "POST", headers, body: JSON.stringify({ method, input }) };
        const response = await fetch(new Request("http://localhost/v1/check", init));
        const result = (await response.json()) as { reason?: string; code?: string };
        assert.deepEqual(
          [result.reason ?? result.code, await a.guard(name).last()],
          [reason, owner],
        );
      }
    });

    test("[GRD-3] after concurrent admit calls, the guard stores the highest token", async ({
      a,
      b,
    }) => {
      const admitted = await Promise.allSettled(
        Array.from({ length: 32 }, (_, at) =>
          (at % 2 === 0 ? a : b)
            .guard("race")
            .admit({ token: 1 + ((at * 13) % 32), holder: String(at) }),
        ),
      );
      assert.equal((await a.guard("race").last())?.token, 32);
      for (const each of admitted)
        if (each.status === "rejected") assert.ok(QuorateError.is(each.reason, "STALE_TOKEN"));
    });

    test("[GRD-4] a transaction that is conditional on a lock fails after the lock is released", async ({
      a,
    }) => {
      const { keyspace } = a.namespace("ns").commitment;
      const held = await a.namespace("ns").lock("writes").acquire();
      const both = await a.locks(["writes/1", "writes/2"]).acquire();
      const write = async (value: string): Promise<boolean> => {
        const { succeeded } = await keyspace.call({
          kind: "txn",
          compare: [held.condition(), both.condition()],
          success: [{ kind: "put", key: utf8("guarded"), value: utf8(value) }],
          failure: [],
        });
        return succeeded;
      };
      assert.equal(await write("1"), true);
      await held.release();
      assert.equal(await write("2"), false);
      const later = await a.namespace("ns").lock("writes").acquire();
      assert.equal(
        await write("3"),
        false,
        "acquiring the lock again does not satisfy the old condition",
      );
      await later.release();
      await both.release();
    });
  });
}
