/** Describes `q.election` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { type Act, holding } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const elected = holding((q) => q.election("a").campaign());
const change: Act = (q, name) => q.election(name).campaign();

export const electionProfile: Profile = {
  introduction: {
    guide: "locks",
    afterLoss: "two processes may lead at once",
    example: `await q.election("poller").lead(({ token }) => console.log("leading in term", token), { signal });`,
  },
  withOptions: (q) => [
    [q, "election:a"],
    [q.election("e"), "campaign lead:work leader observe watch explain"],
  ],
  change,
  streams: {
    observe: [() => {}, (q) => q.election("a").observe(), change],
  },
  waits: {
    campaign: [elected, (q, options) => q.election("a").campaign(options)],
  },
  loops: {
    lead: [
      elected,
      async (q) => {
        let ok = false;
        await q
          .election("a")
          .lead(() => void (ok = true), { signal: new AbortController().signal });
        return { ok };
      },
    ],
  },
  filler: {
    size: { item: "a candidate", bytes: 280, keptUntil: "it releases, or its session ends" },
    isLock: true,
    // A campaign waits for room. Its TIMEOUT has the refusal as its cause.
    add: (q, id) =>
      q
        .election(id)
        .campaign({ timeoutMs: 1_000 })
        .catch(({ cause }: Error) => Promise.reject(cause as Error)),
  },
  sample: {
    write: (q, name) => q.election(name).campaign(),
    check: async (q, name) => assert.equal((await q.election(name).leader())?.service, "fixture"),
  },
};
