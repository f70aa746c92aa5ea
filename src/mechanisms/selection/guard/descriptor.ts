/** Describes the guard for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { GUARD, storedGuard } from "./stored-guard.ts";

export const guardDescriptor: Descriptor = {
  ...GUARD,
  mechanism: "selection",
  layer: "commitment",
  summary: "Refuses a holder that has been replaced, in any process",
  answers: {
    who: "any process that acts on a resource; no session is needed",
    shape: "centralised: one record in the backend",
    what: "whether a holder has been replaced by a later one",
    how: "it stores the highest admitted token and its holder. It admits a higher token, or the same token from the same holder",
    failure: "nothing changes, because the stored token is not tied to a session",
    speed: "one round trip; a shared flush when the token is higher",
  },
  guarantee: "once a token has been admitted, no lower one is admitted in any process",
  failureModes: [
    "a holder can be replaced between its admission and its write: if possible, let the resource itself compare the token",
    "after an indefinite error the token may have been stored; retrying is safe",
  ],
  layout: ["guard/<name>/last", 'value: JSON {"layout":1,"token","holder"}'],
  examples: ["report admit --token 7 --holder nightly", "report last"],
  handle: storedGuard,
  inspectOptions: {},
  exists: async (on, name, options) => (await storedGuard(on, name).last(options)) !== undefined,
};
