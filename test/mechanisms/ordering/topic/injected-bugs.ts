/** Bugs of a topic's producer. Each changes the requests of a correct client. */
import {
  publish,
  type PublishArgs,
  type Stamp,
} from "../../../../src/mechanisms/ordering/topic/procedures.ts";
import type { Wrap } from "../../../support/wrapped.ts";

/** Replaces the stamp of each request. `attempt` counts the attempts of the connection. */
function stamping(change: (stamp: Stamp, attempt: number) => Stamp): Wrap {
  return (inner) => {
    let attempts = 0;
    return {
      run: (procedure, args, options) => {
        const { producer } = args as Partial<PublishArgs>;
        if (procedure.name !== publish.name || !producer)
          return inner.run(procedure, args, options);
        return inner.run(procedure, { ...args, producer: change(producer, ++attempts) }, options);
      },
    };
  };
}

export const numbersEachAttempt = stamping((stamp, attempt) => ({ ...stamp, sequence: attempt }));

export const forgetsEarlierRequests = stamping((stamp) =>
  stamp.epoch === undefined ? { id: `${stamp.id}.${stamp.sequence}`, sequence: 1 } : stamp,
);

export const ignoresEpoch = stamping(({ id, epoch = 0, sequence }) => ({
  id: `${id}.${epoch}`,
  sequence,
}));
