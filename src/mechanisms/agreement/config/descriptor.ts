/** Describes the config for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { CONFIG } from "./document.ts";
import { withoutSchema } from "./without-schema.ts";

export const configDescriptor: Descriptor = {
  ...CONFIG,
  mechanism: "agreement",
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
    "the CLI has no schema, and checks only that the fields keep their types: followers use the last valid value if their schema refuses a new one",
    "only the last 50 versions are kept, and delete removes them all",
  ],
  layout: [
    'config/<name>/current: JSON {"layout":1,"value","by","atMs","restores","past"}; its mod revision is the revision',
    'config/<name>/past/<revision>: the same without "past", for each revision in "past"',
  ],
  examples: [`flags set '{"checkout":true}' --if-revision 0`, "flags get", "flags history"],
  handle: withoutSchema,
  inspectOptions: {},
};
