/** Describes the guard for the docs, the CLI and `explain`. */
import {
  changeResult,
  type Descriptor,
  readMethod,
  writeMethod,
  streamMethod,
} from "../../kit/descriptor.ts";
import { integer, withHelp, shape, text } from "../../kit/schema.ts";
import { GUARD, storedGuard } from "./stored-guard.ts";

const owner = {
  token: withHelp("the fencing token", integer),
  holder: withHelp("the holder of the token", text),
};

export const guardDescriptor: Descriptor = {
  ...GUARD,
  mechanism: "selection",
  createdBy: ["admit"],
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
  methods: {
    admit: writeMethod("admit a token, or refuse a lower one", shape({}), owner),
    last: readMethod("show the last admitted token and its holder", shape(owner)),
    delete: writeMethod("delete the stored token", changeResult, {}, { deletes: true }),
    watch: streamMethod("show the last token, then each change", "1 poll a second"),
  },
  examples: ["report admit --token 7 --holder nightly", "report last"],
  handle: storedGuard,
  inspectOptions: {},
  exists: async (on, name, options) => (await storedGuard(on, name).last(options)) !== undefined,
};
