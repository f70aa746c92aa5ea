/** Compares `once` with a reference model on random sequences of calls, crashes and clock ticks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { unwrapStep } from "../../../../src/mechanisms/kit/batch.ts";
import { fc } from "../../../support/properties.ts";
import {
  onceSteps,
  type OnceReply,
  type OnceStep,
} from "../../../../src/mechanisms/suppression/once/procedures.ts";
import { ProcedureStore } from "../../../support/procedure-store.ts";

const CLAIM_MS = 10;
const KEEP_MS = 100;
const prefix = "o/p/";

/** The model's state for one key. */
interface ModelRecord {
  claim: string;
  until: number;
  keep: number;
  attempt: number;
  result?: string;
}

const action = fc.record({
  do: fc.constantFrom("begin", "begin", "finish", "extend", "fail", "forget", "pass"),
  key: fc.constantFrom("a", "b"),
  /** Selects a claim, counting back from the newest, so that stale claims are tested too. */
  who: fc.nat({ max: 5 }),
  ms: fc.constantFrom(1, 9, 10, 60, 120),
} as const);

test("[ONC-10] only the caller that currently owns a key can store its result, which is kept until it expires", () => {
  fc.assert(
    fc.property(fc.array(action, { maxLength: 60 }), (actions) => {
      const store = new ProcedureStore();
      const model = new Map<string, ModelRecord>();
      const claims: string[] = [];
      const step = (given: OnceStep): OnceReply => unwrapStep(store.run(onceSteps, [given])[0]);
      for (const { do: what, key: name, who, ms } of actions) {
        const key = `${prefix}${name}`;
        let known = model.get(name);
        if (known !== undefined && known.keep <= store.now)
          if (known.result !== undefined || known.until <= store.now) {
            model.delete(name);
            known = undefined;
          }
        if (what === "pass") {
          store.tick(ms);
        } else if (what === "begin") {
          const claim = `c${claims.length}`;
          claims.push(claim);
          const begin = { do: what, key, claim, print: "", claimMs: CLAIM_MS } as const;
          const reply = step({ ...begin, keepMs: KEEP_MS, hold: false });
          if (known?.result !== undefined)
            assert.deepEqual(reply, { is: "done", result: known.result });
          else if (known !== undefined && known.until > store.now)
            assert.deepEqual(reply, {
              is: "running",
              until: known.until,
              leftMs: known.until - store.now,
            });
          else {
            assert.equal(reply.is, "yours");
            const [until, keep] = [store.now + CLAIM_MS, store.now + CLAIM_MS + KEEP_MS];
            const attempt = (known?.attempt ?? 0) + 1;
            model.set(name, { claim, until, keep, attempt });
          }
        } else {
          const claim = claims[claims.length - 1 - who] ?? "none";
          const isMine = known?.claim === claim && known.result === undefined;
          const given = { key, claim };
          const reply =
            what === "finish"
              ? step({ do: what, ...given, result: claim })
              : what === "extend"
                ? step({ do: what, ...given, claimMs: CLAIM_MS })
                : step({ do: what, ...given });
          const isRepeat = what === "finish" && known?.result === claim;
          assert.equal(reply.is, isMine || isRepeat ? "applied" : "lost", what);
          if (!isMine || known === undefined) continue;
          if (what === "finish") known.result = claim;
          else if (what === "extend") known.until = store.now + CLAIM_MS;
          else if (what === "fail" || known.attempt > 1) known.until = store.now;
          else model.delete(name);
          known.keep = (what === "extend" ? known.until : store.now) + KEEP_MS;
        }
      }
      // Advance the clock several times, because one cleanup of expired records may schedule
      // another.
      for (let sweeps = 0; sweeps < 4; sweeps++) store.tick(100_000);
      assert.deepEqual([...store.kvs.keys()], [], "no key should remain");
    }),
  );
});
