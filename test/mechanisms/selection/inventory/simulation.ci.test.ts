/**
 * Simulates the inventory with a crash at every step of a sale, with random faults, and with
 * injected bugs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../../src/base/bytes.ts";
import { reasonOf, take } from "../../../support/shorthands.ts";
import type { Tx } from "../../../../src/contract/procedure.ts";
import { isLong, seeds } from "../../../support/effort.ts";
import { holdRecord } from "../../../../src/mechanisms/selection/inventory/layout.ts";
import {
  inventorySteps,
  type Step,
} from "../../../../src/mechanisms/selection/inventory/procedures.ts";
import type { Hold, InventoryHandle } from "../../../../src/sdk/index.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";
import { audit, ok, seats } from "./audit.ts";

type Call = (concert: InventoryHandle) => Promise<unknown>;

/**
 * Returns the calls of one sale. Each comes with the expected states of seats A1 to A3: f (free), h
 * (held) or s (sold).
 */
function saleSteps(world: World): readonly (readonly [states: string, call: Call])[] {
  const ids = { ann: "", bob: "", cy: "" };
  const hold =
    (name: keyof typeof ids, units: readonly string[]): Call =>
    async (concert) => {
      ids[name] = ok(await concert.hold(units, { for: name, holdMs: 8_000 })).id;
    };
  return [
    ["fff", (concert) => concert.stock(seats(3))],
    ["hhf", hold("ann", ["A1", "A2"])],
    ["hhf", (concert) => concert.hold(["A3", "A2"], { for: "bob" })],
    ["hhf", async (concert) => ok(await concert.extend(ids.ann))],
    ["sff", async (concert) => ok(await concert.confirm(ids.ann, { key: "a", only: ["A1"] }))],
    ["shh", hold("bob", ["A2", "A3"])],
    ["sff", (concert) => concert.void(ids.bob)],
    ["shf", hold("cy", ["A2"])],
    ["sff", () => world.sleep(9_000)],
    ["sff", (concert) => concert.confirm(ids.cy, { key: "c" })],
    ["fff", (concert) => concert.restock(ids.ann)],
  ];
}

/**
 * Delays from the start of a call to the crash. A call takes a few ms, so the crash can come before
 * its request, flush or reply, or after the call.
 */
const CRASH_AFTER_MS = isLong ? [0, 0.25, 0.5, 1, 2, 3, 5, 8, 13] : [0, 1, 4];

for (const victim of ["shop", "leader"])
  test(`[INV-17] a sale has the same outcome if the ${victim} crashes at any step`, async () => {
    for (let crashAt = 0, steps = 1; crashAt < steps; crashAt++)
      for (const [seed, afterMs] of CRASH_AFTER_MS.entries()) {
        const servers = seed % 3 === 1 ? 3 : 1;
        const { faults } = await simulate(
          { seed: seed + 1, servers, faults: [], faultsMs: 16_000 },
          async (world) => {
            const calls = saleSteps(world);
            steps = calls.length;
            let next = 0;
            let reach = (): void => {};
            const reached = new Promise<void>((resolve) => (reach = resolve));
            world.process("shop", async ({ q }) => {
              const concert = q.inventory("concert");
              // After a restart, the process repeats its unfinished call.
              for (const [states, call] of calls.slice(next)) {
                if (next === crashAt) reach();
                await call(concert);
                const units = await take(concert.units());
                assert.equal(units.map(({ state }) => state[0]).join(""), states, `step ${next}`);
                await audit(concert);
                next++;
              }
            });
            world.check("the sale has ended", () => next === steps);
            await reached;
            await world.sleep(afterMs);
            world.fault.crash(victim, { forMs: 200 });
          },
        );
        assert.ok(faults > 0, `no crash at step ${crashAt}`);
      }
  });

const SEATS = seats(40);
const HOLD_MS = 1_000;
const anySeat = (): number => Math.floor(Math.random() * (SEATS.length - 1));

/**
 * Simulates shops that sell pairs of seats. Payments fail, arrive late, and are reported twice. The
 * test keeps its own record of the sales.
 */
function sale(world: World): void {
  const tickets = new Map<string, string>();
  const outcomes = new Map<string, string>();
  const settle = async (
    concert: InventoryHandle,
    { id, units }: Hold,
    isPaid: boolean,
  ): Promise<void> => {
    const before = (await concert.get(id))?.state;
    const result = await (isPaid ? concert.confirm(id, { key: id }) : concert.void(id));
    if (!isPaid)
      return world.expect(
        !result.ok || result.duplicate || before === "held",
        "stock returned twice",
      );
    world.expect(!result.ok || before !== "expired", "confirmed after expiry");
    assert.equal(
      reasonOf(result),
      outcomes.get(id) ?? reasonOf(result),
      "a payment got both a seat and a refund",
    );
    outcomes.set(id, reasonOf(result));
    for (const unit of result.ok ? units : []) {
      assert.equal(tickets.get(unit) ?? id, id, `${unit} sold twice`);
      tickets.set(unit, id);
    }
  };
  let customers = 0;
  const shops = ["a", "b", "c"].map((name) => {
    let payment: readonly [hold: Hold, isPaid: boolean] | undefined;
    return world.process(name, async ({ q, calm }) => {
      const concert = q.inventory("concert");
      await concert.stock(SEATS);
      while (!calm.aborted || payment !== undefined) {
        if (payment === undefined) {
          const pair = SEATS.slice(anySeat()).slice(0, 2);
          const hold = await concert.hold(pair, {
            for: `${customers++}`,
            holdMs: HOLD_MS,
            waitMs: 500,
          });
          world.expect(!hold.ok || hold.units.length === 2, "half of a hold");
          if (hold.ok) payment = [hold, Math.random() < 0.6];
          await world.sleep(Math.random() * 1.5 * HOLD_MS);
        } else {
          await settle(concert, ...payment);
          await settle(concert, ...payment);
          payment = undefined;
        }
      }
    });
  });
  let closed = 0;
  for (const { done } of shops) void done.then(() => closed++);
  world.process("auditor", async ({ q }) => {
    while (closed < shops.length) await world.sleep(500);
    await world.sleep(HOLD_MS + 1_000);
    const expected = [SEATS.length - tickets.size, 0, tickets.size];
    assert.deepEqual(await audit(q.inventory("concert")), expected);
  });
}

test("[INV-17] under random faults, no seat is sold twice or lost, and each payment gets seats or a refund", async () => {
  for (const seed of seeds({ count: 300, ms: 1_500 }))
    await simulate({ seed, faultsMs: 20_000 }, sale);
});

/** Makes a hold that has ended look open, as if the step did not check its state. */
function reopen(tx: Tx, prefix: string, id: string): void {
  const kv = tx.get(`${prefix}x/${id}` as Bytes);
  if (kv === undefined) return;
  const open = {
    ...holdRecord.decode(kv),
    state: "held",
    expiresAt: 2 ** 45,
    until: undefined,
  } as const;
  tx.put(`${prefix}h${id}` as Bytes, holdRecord.encode(open));
}

const BUGS: Readonly<Record<string, (tx: Tx, prefix: string, step: Step) => Step | void>> = {
  "confirmed after expiry": (tx, prefix, step) => {
    if (step.do === "confirm") reopen(tx, prefix, step.id);
  },
  "stock returned twice": (tx, prefix, step) => {
    if (step.do === "void") reopen(tx, prefix, step.id);
  },
  "half of a hold": (tx, prefix, step) => {
    if (step.do !== "hold" || typeof step.wanted === "number") return step;
    const free = step.wanted.filter(
      (unit) => tx.get(`${prefix}u${unit}` as Bytes)?.value.includes("hold") === false,
    );
    return free.length === 0 ? step : { ...step, wanted: free };
  },
};

for (const [name, bug] of Object.entries(BUGS))
  test(`[INV-17] the simulation finds an injected bug: ${name}`, async (context) => {
    const run = inventorySteps.run.bind(inventorySteps);
    const buggy: typeof run = (tx, steps) =>
      steps.flatMap(([prefix, step]) => run(tx, [[prefix, bug(tx, prefix, step) ?? step]]));
    context.mock.method(inventorySteps, "run", buggy);
    await assert.rejects(
      simulate({ runs: 20, faultsMs: 20_000, smallerRuns: 0 }, sale),
      new RegExp(name),
    );
  });
