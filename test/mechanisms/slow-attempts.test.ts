/** Tests in virtual time that raised time limits also apply to each attempt of a call. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../src/base/errors.ts";
import { TIMEOUT_MS } from "../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { topic } from "../../src/mechanisms/ordering/topic/topic.ts";
import { once } from "../../src/mechanisms/suppression/once/once.ts";
import { virtual } from "../../src/testing/index.ts";
import { wrapped } from "../support/wrapped.ts";

const TRANSFER_MS = 12_000;
const [claimMs, timeoutMs] = [5 * TRANSFER_MS, 5 * TRANSFER_MS];
const ONCE = { keepMs: 600_000, onUnknown: "rerun", claimMs } as const;

const CALLS: Record<string, (on: OnCommitment) => Promise<{ readonly ok: boolean }>> = {
  "a result of once": (on) => once(on, "o", ONCE).run("k", () => "large", { timeoutMs }),
  "an event": (on) => topic(on, "t").publish("large", { timeoutMs }),
  "a claimed job": (on) => queue(on, "jobs").claim({ claimMs, timeoutMs }),
};

for (const [name, call] of Object.entries(CALLS))
  test(`[PROC-BULK] with limits of a minute, ${name} that takes 12 s is transferred once`, async () => {
    await using world = await virtual();
    await world.q.queue("jobs").add("large");
    let transfers = 0;
    const on = wrapped(world.q, (inner) => ({
      run: async (procedure, args, options) => {
        const reply = await inner.run(procedure, args, options);
        if (!JSON.stringify([args, reply]).includes("large") || ++transfers > 1) return reply;
        const limitMs = options?.timeoutMs ?? TIMEOUT_MS;
        await world.clock.sleep(Math.min(limitMs, TRANSFER_MS));
        if (limitMs >= TRANSFER_MS) return reply;
        throw fail("TIMEOUT", { object: name, what: "had no reply", remedy: "Try again." });
      },
    }));
    const { ok } = await world.clock.runUntil(call(on));
    assert.deepEqual({ ok, transfers }, { ok: true, transfers: 1 });
  });
