/** Describes the config for the docs, the CLI and `explain`. */
import { changeResult, type Descriptor, readMethod } from "../../kit/descriptor.ts";
import { streamMethod, writeMethod } from "../../kit/descriptor.ts";
import { flag, integer, json, oneOf, optional, shape, text, withHelp } from "../../kit/schema.ts";
import { CONFIG } from "./document.ts";
import { withoutSchema } from "./without-schema.ts";

const ifRevision = withHelp(
  "write only if this is the current revision; 0 if nothing is stored",
  optional(integer),
);
const written = shape({
  ...{ ok: flag, revision: optional(integer) },
  ...{ reason: optional(oneOf("conflict", "not-found")), why: optional(text) },
});

export const configDescriptor: Descriptor = {
  ...CONFIG,
  mechanism: "agreement",
  createdBy: ["set"],
  layer: "commitment",
  summary: "A JSON document that all processes follow, with a history",
  answers: {
    who: "any process writes, and any process follows",
    shape: "centralised: one record for each version",
    what: "which value is current, and in which order the values were written",
    how: "each write gets a new revision, and can require the revision that its writer has read",
    failure: "a config has no owner, so its value remains",
    speed: "a write takes one round trip and one flush; a follower reads from memory",
  },
  guarantee:
    "of several writes with the same ifRevision at most one succeeds; revisions never repeat",
  failureModes: [
    "processes see a change at slightly different times, and keep the old value during an outage",
    "the CLI has no schema, and checks only that the fields keep their types: followers keep their last value if their schema refuses a new one, and new followers fail to start",
    "only the last 50 versions are kept, and delete removes them all",
  ],
  layout: [
    'config/<name>/current: JSON {"layout":1,"value","by","atMs","restores","past"}; its mod revision is the revision',
    'config/<name>/past/<revision>: the same without "past", for each revision in "past"',
  ],
  methods: {
    get: readMethod(
      "show the value and its revision",
      shape({ value: optional(json), revision: integer }),
    ),
    set: writeMethod(
      "replace the value",
      written,
      {
        value: json,
        ifRevision,
        changeTypes: withHelp(
          "allow a value that removes a field or changes its type",
          optional(flag),
        ),
      },
      { positional: ["value"] },
    ),
    rollback: writeMethod(
      "write an earlier value as a new version",
      written,
      { revision: integer, ifRevision },
      { positional: ["revision"], cost: "3 round trips, 1 flush" },
    ),
    history: readMethod(
      "list the last 50 versions, newest first",
      json,
      {},
      { cost: "1 round trip for each version" },
    ),
    delete: writeMethod("delete the value and its history", changeResult, {}, { deletes: true }),
    follow: streamMethod("show the value and its revision, then each change"),
    watch: streamMethod("show the current version with its writer, then each change"),
  },
  examples: [`flags set '{"checkout":true}' --if-revision 0`, "flags get", "flags history"],
  lists: true,
  handle: withoutSchema,
  inspectOptions: {},
};
