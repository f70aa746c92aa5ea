/** Shared parts of the descriptors of locks, semaphores and elections. */
import type { Descriptor, Method } from "../../kit/descriptor.ts";
import { integer, shape, text } from "../../kit/schema.ts";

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

export const HELD: Method["result"] = shape({ token: integer, key: text });

/** Describes `tryAcquire` and `acquire`. `claim` is the schema of their options. */
export function acquireMethods(
  claim: Method["input"],
  wakeUp: string,
): Readonly<Record<"tryAcquire" | "acquire", Method>> {
  const method = { input: claim, result: HELD, holds: true, waits: true } as const;
  const cost = `1 round trip, 1 flush; ${wakeUp} if it has to wait`;
  return {
    tryAcquire: { ...method, summary: "acquire it if it is free in time", cost },
    acquire: { ...method, summary: "wait until it is acquired", cost },
  };
}
