/** The methods of two-phase commit in the protocol and the CLI. Participants need the SDK. */
import * as z from "zod";
import { page, pageOf, paging } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, read, stream } from "../../kit/methods/method.ts";
import { twoPhaseDescriptor } from "./descriptor.ts";
import type { TwoPhaseExplanation } from "./in-doubt.ts";
import { STATES } from "./procedures.ts";
import { twoPhase } from "./two-phase.ts";

const state = z.enum(STATES);
const inDoubt = {
  id: z.string(),
  state: state.describe(
    "`preparing` is undecided, `unknown` needs an operator, and the other two are final decisions",
  ),
  waitingFor: z.array(z.string()).describe("the participants that have not confirmed"),
  coordinator: z.string().describe("the process that began the transaction"),
  begunAt: is.instant,
  recoverAt: is.instant.describe("from this time on, recovery takes the transaction over"),
};

export const twoPhaseApi: Api = {
  descriptor: twoPhaseDescriptor,
  explanation: explains<TwoPhaseExplanation>()(
    is.object({
      ...is.explanation,
      preparing: is.count,
      committing: is.count,
      aborting: is.count,
      unknown: is.count,
      oldest: is.object(inDoubt).optional().describe("the transaction in doubt for longest"),
      idPrefix: z.string().optional().describe("the start of the ids of new transactions"),
      unreadable: z.array(z.string()).optional().describe("the ids of unreadable records"),
    }),
  ),
  methods: {
    list: read({
      summary: "list the transactions in doubt",
      input: { state: state.optional().describe("list only those in this state"), ...paging },
      result: pageOf(inDoubt),
      call: (at, { limit, ...options }) =>
        page(twoPhase(at, at.name).list({ ...options, ...at.options }), limit),
    }),
  },
  streams: {
    watch: stream({
      summary: "show the numbers in doubt, then each change",
      cost: "2 round trips a second",
      input: {},
      call: (at) => twoPhase(at, at.name).watch(at.options),
    }),
  },
  sdkOnly: {
    run: ["commit a change at all participants or at none", "3 round trips, 3 flushes"],
    recover: ["finish the transactions of dead coordinators", "1 round trip per participant"],
    keepRecovering: ["repeat recover until aborted", "the same, every second"],
  },
};
