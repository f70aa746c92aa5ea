/** Defines a group as a plain value, without a connection. */
import { fail } from "../../../base/errors.ts";
import { invalidValue, requireKnownOptions } from "../../../contract/call-options.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import { UNITS_MAX } from "./members.ts";

/** Give one of the two. A handle that only inspects the group needs neither. */
export interface GroupOptions {
  /**
   * How many partitions the members share, up to 4,096. The newest member's number applies. To
   * join, give one of `partitions` and `topic`.
   */
  readonly partitions?: number | undefined;
  /**
   * The members share the partitions of this topic. The group is then named `<topic>/<name>`. If the
   * topic does not exist, a definition creates it, and a name makes the member wait for it.
   */
  readonly topic?: Name | { readonly kind: "topic"; readonly name: string } | undefined;
}

export interface GroupDefinition extends GroupOptions {
  readonly kind: "group";
  readonly name: string;
}

/** Defines a group. Throws INVALID for an invalid name or option. */
export function defineGroup(given: Name, options: GroupOptions = {}): GroupDefinition {
  const name = nameText(given, "group");
  const object = `group ${name}`;
  requireKnownOptions(object, options, { partitions: true, topic: true });
  const { partitions, topic } = options;
  if (partitions !== undefined && topic !== undefined) {
    const remedy = "Remove partitions. The topic has its own number.";
    throw fail("INVALID", { object, what: "was given both partitions and a topic", remedy });
  }
  if (partitions !== undefined && !isCount(partitions)) {
    const remedy = `Give a whole number from 1 to ${UNITS_MAX}.`;
    throw invalidValue(object, "partitions", partitions, remedy);
  }
  topicNameOf(options);
  return { kind: "group", name, partitions, topic };
}

/** Returns the name of the group's topic, if it has one. Throws INVALID. */
export function topicNameOf({ topic }: GroupOptions): string | undefined {
  if (topic === undefined) return undefined;
  const definition = topic as { readonly kind?: unknown; readonly name: string } | null;
  return definition?.kind === "topic" ? definition.name : nameText(topic as Name, "topic");
}

function isCount(value: number): boolean {
  return Number.isInteger(value) && value >= 1 && value <= UNITS_MAX;
}
