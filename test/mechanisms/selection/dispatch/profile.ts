/** Describes `q.dispatch` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf, KEEP_MS } from "../../../store/capacity/fillers.ts";
import { forEach } from "../../../store/capacity/small-store.ts";
import { leaveWaiting } from "../../../support/shorthands.ts";
import { eventually, HOUR_MS } from "../../../system/releases/samples.ts";
import type { Block } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const SEARCH = { to: ["ann"], respondMs: 600_000 };
const START = { ...SEARCH, waitMs: 0 };

const offered: Block = async (q) => async () => {
  for await (const offer of q.dispatch("a").offersFor("ann")) return await offer.accept();
  return undefined;
};

export const dispatchProfile: Profile = {
  introduction: {
    guide: "dispatch",
    afterLoss: "a job may get a second taker",
    example: `const ride = await q.dispatch("rides").offer("ride-7", { to: ["bob", "cy"], respondMs: 1_000 });
console.log(ride.ok ? ride.taker : ride.why);`,
  },
  withOptions: (q) => [
    [q, "dispatch:a"],
    [q.dispatch("d"), "offer:j cancel:j offersFor:t current:t get:j explain watch follow:j"],
    [
      q.dispatch("d"),
      "accept:j:t decline:j:t extend:j:t complete:j:t release:j:t delete:j deleteAll",
    ],
  ],
  change: (q, name) => q.dispatch(name).offer("job", START),
  streams: {
    follow: [
      (q) => q.dispatch("a").offer("job", START),
      (q) => q.dispatch("a").follow("job"),
      (q) => q.dispatch("a").accept("job", "ann"),
    ],
    offersFor: [
      (q) => q.dispatch("a").offer("job", START),
      (q) => q.dispatch("a").offersFor("ann"),
      (q) => q.dispatch("a").accept("job", "ann"),
    ],
  },
  waits: {
    offer: [offered, (q, options) => q.dispatch("a").offer("job", { ...SEARCH, ...options })],
  },
  loops: {
    offersFor: [
      async (q) => () => q.dispatch("a").offer("job", START),
      async (q) => {
        for await (const offer of q.dispatch("a").offersFor("ann")) return await offer.accept();
        return { ok: false };
      },
    ],
  },
  filler: {
    size: { item: "a job on offer", bytes: 970, keptUntil: "`keepMs` after it ended" },
    add: (q, id) =>
      q
        .dispatch("rides", { keepMs: KEEP_MS })
        .offer(id, { to: [id], respondMs: HOUR_MS, waitMs: 0 }),
    finish: (q, items) =>
      forEach(items, async (item) => {
        const [rides, id] = [q.dispatch("rides", { keepMs: KEEP_MS }), idOf(item)];
        assert.ok((await rides.accept(id, id)).ok);
        assert.ok((await rides.complete(id, id)).ok);
      }),
  },
  sample: {
    async write(q, name) {
      const rides = q.dispatch(name);
      leaveWaiting(rides.offer("ride", { to: ["ann", "bob"], respondMs: 1.5 * HOUR_MS }));
      await eventually(async () => (await rides.current("ann")) !== undefined);
    },
    async check(q, name) {
      assert.equal((await q.dispatch(name).accept("ride", "ann")).ok, false);
      assert.equal((await q.dispatch(name).accept("ride", "bob")).ok, true);
    },
  },
};
