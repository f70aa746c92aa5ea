/**
 * Cluster configurations: quorums, membership changes and their encoding in the log.
 * `membership.ts` decides when a change may be proposed.
 *
 * Invariants:
 * - I1 A configuration entry holds the complete configuration, so the configuration is still known
 *   after a log truncation.
 * - I2 A change of more than one voter goes through a joint configuration.
 *
 * Source: Ongaro's dissertation §4.1–4.3.
 */
import { assert } from "../../base/assert.ts";
import type { Codec } from "../../base/codec.ts";
import { ByteReader, ByteWriter, listOf, struct, uintCodec } from "../../base/codec.ts";
import type { Configuration, MemberId } from "./messages.ts";

/**
 * One step of a membership change. Except for the founding members, every voter starts as a
 * learner.
 */
export type Change =
  | { readonly kind: "addLearner"; readonly member: MemberId }
  | { readonly kind: "promote"; readonly member: MemberId }
  | { readonly kind: "remove"; readonly member: MemberId };

export function isJoint(config: Configuration): boolean {
  return config.outgoing.length > 0;
}

export function isVoter(config: Configuration, member: MemberId): boolean {
  return config.voters.includes(member) || config.outgoing.includes(member);
}

/** Returns the ids of all voters and learners in ascending order, without duplicates. */
export function membersOf(config: Configuration): readonly MemberId[] {
  const all = new Set([...config.voters, ...config.outgoing, ...config.learners]);
  return [...all].sort((a, b) => a - b);
}

export function votersOf(config: Configuration): readonly MemberId[] {
  return [...new Set([...config.voters, ...config.outgoing])].sort((a, b) => a - b);
}

/**
 * Reports whether `agrees` holds for a majority of voters. A joint configuration needs a majority
 * of both sets. An empty set has no majority.
 */
export function isQuorum(config: Configuration, agrees: (member: MemberId) => boolean): boolean {
  return majority(config.voters, agrees) && (!isJoint(config) || majority(config.outgoing, agrees));
}

function majority(members: readonly MemberId[], agrees: (member: MemberId) => boolean): boolean {
  let count = 0;
  for (const member of members) if (agrees(member)) count++;
  return count * 2 > members.length;
}

/** Returns the highest value that a quorum has reached, where `of` gives each member's value. */
export function quorumNumber(config: Configuration, of: (member: MemberId) => number): number {
  const incoming = majorityNumber(config.voters, of);
  return isJoint(config) ? Math.min(incoming, majorityNumber(config.outgoing, of)) : incoming;
}

function majorityNumber(members: readonly MemberId[], of: (member: MemberId) => number): number {
  if (members.length === 0) return 0;
  const numbers = members.map(of).sort((a, b) => b - a);
  return numbers[Math.floor(members.length / 2)] as number;
}

/** Returns the configuration after `changes`, or the reason why the changes are invalid. */
export function applyChanges(
  config: Configuration,
  changes: readonly Change[],
): Configuration | { readonly wrong: string } {
  assert(!isJoint(config), "a change must not start from a joint configuration");
  const voters = new Set(config.voters);
  const learners = new Set(config.learners);
  if (changes.length === 0) return { wrong: "it changes nothing" };
  for (const { kind, member } of changes) {
    const known = voters.has(member) || learners.has(member);
    if (kind === "addLearner" && known) return { wrong: `member ${member} already exists` };
    if (kind !== "addLearner" && !known) return { wrong: `there is no member ${member}` };
    if (kind === "promote" && voters.has(member))
      return { wrong: `member ${member} is already a voter` };
    if (kind === "addLearner") learners.add(member);
    else learners.delete(member);
    if (kind === "promote") voters.add(member);
    if (kind === "remove") voters.delete(member);
  }
  if (voters.size === 0) return { wrong: "no voter would be left" };
  const difference =
    [...voters].filter((member) => !config.voters.includes(member)).length +
    config.voters.filter((member) => !voters.has(member)).length;
  return {
    voters: ascending(voters),
    outgoing: difference > 1 ? config.voters : [],
    learners: ascending(learners),
  };
}

/** Returns the final configuration that follows a joint configuration. */
export function leaveJoint(config: Configuration): Configuration {
  assert(isJoint(config), "the configuration must be joint");
  return { voters: config.voters, outgoing: [], learners: config.learners };
}

function ascending(members: Iterable<MemberId>): readonly MemberId[] {
  return [...members].sort((a, b) => a - b);
}

export const configurationCodec: Codec<Configuration> = struct<Configuration>({
  voters: listOf(uintCodec),
  outgoing: listOf(uintCodec),
  learners: listOf(uintCodec),
});

const NO_CONTEXT = new Uint8Array(0);

/**
 * Encodes a configuration entry. `context` is opaque caller data, stored after the configuration.
 */
export function encodeConfiguration(
  config: Configuration,
  context: Uint8Array = NO_CONTEXT,
): Uint8Array {
  const writer = new ByteWriter(32 + context.length);
  configurationCodec.encode(writer, config);
  writer.array(context);
  return writer.take();
}

/**
 * Decodes a configuration entry. Throws `Malformed` if `data` does not start with a configuration.
 */
export function decodeConfiguration(data: Uint8Array): Configuration {
  return configurationCodec.decode(new ByteReader(data));
}

/** Returns the caller's context from a configuration entry. */
export function contextOf(data: Uint8Array): Uint8Array {
  const reader = new ByteReader(data);
  configurationCodec.decode(reader);
  return data.subarray(reader.at);
}
