/** Describes two-phase commit for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { TWO_PHASE, twoPhase } from "./two-phase.ts";
import type { TwoPhaseExplanation } from "./in-doubt.ts";

export const twoPhaseDescriptor: Descriptor = {
  ...TWO_PHASE,
  mechanism: "agreement",
  layer: "commitment",
  summary: "One change to several databases or services, all or none",
  answers: {
    who: "a coordinator, its participants, and any process that runs recovery",
    shape: "centralised: one record in the backend for each transaction in doubt",
    what: "whether all participants commit or all abort",
    how: "every participant prepares, and then the decision is stored by compare-and-set",
    failure:
      "after the transaction's time limit, recovery applies its decision, or aborts it if there is none",
    speed: "three round trips and flushes, and two calls of each participant",
  },
  guarantee: "all participants commit or none does; with recovery running, none stays prepared",
  failureModes: [
    "without recovery, the participants of a dead coordinator keep their locks: run keepRecovering",
    "participants commit one by one, so a reader can see the change at one before another",
    "a store that loses writes loses decisions: stop recovery before you restore a backup of the backend",
  ],
  layout: [
    'two-phase/<name>/identity: JSON {"layout":1,"id","tokenBase"}; the ids of transactions start with it',
    'two-phase/<name>/t/<id>: JSON {"layout":1,"state","waitingFor","coordinator","begunAt","recoverAt"}',
  ],
  handle: twoPhase,
  inspectOptions: {},
  metrics: [
    {
      name: "quorate_two_phase_transactions",
      help: "Open transactions of a two-phase commit, by state.",
      read: ({ preparing, committing, aborting }: TwoPhaseExplanation) => {
        return { preparing, committing, aborting };
      },
    },
  ],
};
