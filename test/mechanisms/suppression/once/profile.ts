/** Describes `q.once` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { type Quorate, QuorateError } from "../../../../src/sdk/index.ts";
import { KEEP_MS } from "../../../store/capacity/fillers.ts";
import { DAY_MS, HOUR_MS } from "../../../system/releases/samples.ts";
import type { Handler, Settings, Stop } from "../../handlers/subjects.ts";
import type { Profile } from "../../profile.ts";

const BRIEF = { keepMs: KEEP_MS, onUnknown: "rerun" } as const;
const FOR_A_DAY = { keepMs: DAY_MS, onUnknown: "rerun" } as const;

const onceOf = (q: Quorate, { name, claimMs }: Settings) =>
  q.once(name, { claimMs, keepMs: HOUR_MS, onUnknown: "rerun" });

const submitted = new Set<string>();

/** Calls `run` until it returns, as a client with retries does. Checks the rules for each call. */
async function callOnce(q: Quorate, settings: Settings, handler: Handler, { signal }: Stop) {
  const isStopped = (): boolean => signal?.aborted === true || q.commitment.closing.aborted;
  for (; !isStopped(); await setTimeout(20)) {
    if (!submitted.has(settings.name)) continue;
    let [runs, hasReturned] = [0, false];
    const work: Handler = async (attempt) => {
      runs++;
      const result = await handler(attempt);
      hasReturned = true;
      return result;
    };
    const result = await onceOf(q, settings)
      .run("it", work)
      .catch((error: unknown) => {
        if (hasReturned) assert.ok(QuorateError.is(error) && error.outcome === "indefinite");
      });
    assert.ok(runs <= 1, "one call ran the work twice");
    if (result?.ok === true || hasReturned) break;
  }
  while (!isStopped()) await setTimeout(20);
}

export const onceProfile: Profile = {
  introduction: {
    guide: "webhook-twice",
    afterLoss: "the work of a key may run a second time, with the same `effectKey`",
    example: `const payments = q.once("payments", { keepMs: 86_400_000, onUnknown: "hold" });
const paid = await payments.run("order-7", () => ({ cents: 500 }));
console.log(paid.ok ? paid.value : paid.why);`,
  },
  withOptions: (q) => [
    [q, "once:a"],
    [
      q.once("o", { keepMs: 1_000, onUnknown: "rerun" }),
      "run:k:work get:k list watch resolve:k:rerun delete:k deleteAll",
    ],
  ],
  change: (q, name) => q.once(name, { keepMs: 3_600_000, onUnknown: "hold" }).run("k", () => 1),
  filler: {
    size: { item: "a key", bytes: 330, keptUntil: "`keepMs` has passed" },
    add: (q, id) => q.once("payments", BRIEF).run(id, () => 0),
  },
  sample: {
    write: (q, name) => q.once(name, FOR_A_DAY).run("order", () => "first"),
    async check(q, name) {
      const replay = await q.once(name, FOR_A_DAY).run("order", () => "second");
      assert.equal(replay.ok && replay.value, "first");
    },
  },
  subject: {
    submit: (_q, { name }) => Promise.resolve(submitted.add(name)),
    work: callOnce,
    isReady: () => Promise.resolve(true),
    hasEnded: async (q, settings) => (await onceOf(q, settings).get("it"))?.state === "done",
    hasTimeout: false,
  },
};
