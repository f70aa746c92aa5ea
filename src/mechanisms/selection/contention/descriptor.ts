/** Shared parts of the descriptors of locks, semaphores and elections. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Descriptor, Finder } from "../../kit/methods/descriptor.ts";
import type { Explanation } from "../../kit/methods/explanation.ts";

type Answers = Descriptor["answers"];

export const LOCK_ANSWERS: Pick<Answers, "who" | "shape" | "failure"> = {
  who: "any process with a session at the backend",
  shape: "centralised: the backend orders the contenders",
  failure:
    "a dead holder's lease expires and its key is deleted; the next holder gets a higher token",
};

export const HOLDER_FAILURES: Descriptor["failureModes"] = [
  "a process that is paused past its lease still believes that it is the holder until it runs again: guard the resource with the token",
  "a release that does not reach the backend is retried; waiters are blocked until it arrives or the session ends",
];

export function findHeld(
  handle: (on: OnCommitment, name: string) => { explain(call: CallOptions): Promise<Explanation> },
): Finder {
  return async (on, name, _id, options) => {
    const { holders, since, summary } = await handle(on, name).explain(options);
    return holders.length === 0 ? [] : [{ state: "held", at: since, detail: summary }];
  };
}
