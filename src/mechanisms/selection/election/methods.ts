/** The methods of the election in the protocol and the CLI. */
import * as is from "../../kit/methods/method-schemas.ts";
import type { Api, Target } from "../../kit/methods/method.ts";
import { leaderMethod, leaseMethods, lockExplanation, watchStream } from "../contention/methods.ts";
import { electionDescriptor } from "./descriptor.ts";
import { election, type ElectionHandle } from "./election.ts";

const value = is.text.optional().describe("what observers see, such as the leader's address");

const handle = (at: Target, label?: string): ElectionHandle => election(at, at.name, { label });

export const electionApi: Api = {
  descriptor: electionDescriptor,
  explanation: lockExplanation,
  methods: {
    ...leaseMethods({
      summary: "lead until a deadline",
      input: { value },
      hasStandbys: true,
      lease: (at, { label, value }, options) => handle(at, label).lease({ value, ...options }),
      handle: (at) => handle(at),
    }),
    leader: leaderMethod((at) => handle(at).leader(at.options)),
  },
  streams: { watch: watchStream("show the candidates, then each change", handle) },
  sdkOnly: {
    campaign: [
      "wait until this process leads",
      "1 round trip, 1 flush; 2 watches if it has to wait",
    ],
    lead: ["run work whenever this process leads", "as campaign, for each term"],
    observe: ["yield the leader, then each new one", "1 round trip, 1 watch"],
  },
};
