/** The guard as data: for docs, the command line and `explain`. */
import { changed, type Descriptor, reads, writes } from "../../kit/descriptor.ts";
import { integer, means, shape, text } from "../../kit/schema.ts";
import { GUARD, storedGuard } from "./stored-guard.ts";

const owner = {
  token: means("the fencing token", integer),
  holder: means("who has the token", text),
};

export const guardDescriptor: Descriptor = {
  ...GUARD,
  mechanism: "selection",
  layer: "commitment",
  summary: "Refuses a holder that has been replaced, in any process",
  answers: {
    who: "any process that acts on a resource; no session is needed",
    shape: "centralised: one record in the backend",
    what: "whether a holder has been replaced by a later one",
    how: "it stores the highest token that it admitted, and whose: a higher one is admitted, the same one only from the same holder",
    failure: "nobody owns it: what was admitted stays known",
    speed: "one round trip; a shared flush when the token is higher",
  },
  guarantee: "once a token has been admitted, no lower one is admitted in any process",
  failureModes: [
    "a holder can be replaced after it was admitted and before it acts: let the resource itself compare the token where it can",
    "an admission with an indefinite error may have been stored; asking again is safe",
  ],
  layout: ["guard/<name>/last", 'value: JSON {"layout":1,"token","holder"}'],
  methods: {
    admit: writes("admit a token, or refuse a lower one", shape({}), owner),
    last: reads("show who was admitted last", shape(owner)),
    delete: writes("forget what was admitted", changed, {}, { deletes: true }),
  },
  examples: ["report admit --token 7 --holder nightly", "report last"],
  handle: storedGuard,
  looking: {},
  exists: async (on, name, options) => (await storedGuard(on, name).last(options)) !== undefined,
};
