/** The schemas that the procedures of locks, elections and barriers share. */
import * as is from "../../kit/records/schema.ts";
import type { ContenderRecord } from "./layout.ts";
import type { Rule } from "./rules.ts";

export const keysSchema: is.Schema<readonly string[]> = is.list(is.key, 1_024);

export const ruleSchema: is.Schema<Rule> = is.variants<Rule, "kind">(
  "kind",
  {},
  { first: {}, phase: {}, permits: { permits: is.positive, kept: is.optional(is.count) } },
);

/** The fields of its record that a new contender chooses. Procedures write the others. */
export const newContender: is.Schema<Omit<ContenderRecord, "since">> = is.struct<
  Omit<ContenderRecord, "since" | "expiresAt" | "revoked">
>({
  layout: is.oneOf(1),
  service: is.text,
  host: is.text,
  pid: is.number,
  label: is.optional(is.text),
  slowMs: is.optional(is.durationMs),
  mode: is.optional(is.oneOf("read", "write")),
  weight: is.optional(is.positive),
  with: is.optional(keysSchema),
  turnAt: is.optional(is.key),
  arrived: is.optional(is.count),
  revocable: is.optional(is.flag),
  value: is.optional(is.text),
});
