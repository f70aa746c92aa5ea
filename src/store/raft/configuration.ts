/**
 * Cluster configurations: quorums, membership changes and their encoding in the log.
 * `membership.ts` decides when a change may be proposed.
 *
 * Invariants:
 * - I1 A configuration entry holds the complete configuration, so the configuration is still known
 *   after a log truncation.
 * - I2 A change adds or removes at most one voter, so the majorities before and after it overlap.
 *
 * Source: Ongaro's dissertation §4.1, §4.2.
 */
import { ByteReader, ByteWriter, listOf, struct, uintCodec, type Codec } from "../../base/codec.ts";
import type { Configuration, MemberId } from "./messages.ts";

/** A membership change. Except for the founding members, every voter starts as a learner. */
export type Change =
  | { readonly kind: "addLearner"; readonly member: MemberId }
  | { readonly kind: "promote"; readonly member: MemberId }
  | { readonly kind: "remove"; readonly member: MemberId };

export function isVoter(config: Configuration, member: MemberId): boolean {
  return config.voters.includes(member);
}

/** Returns the ids of all voters and learners in ascending order. */
export function membersOf(config: Configuration): readonly MemberId[] {
  return ascending([...config.voters, ...config.learners]);
}

/** Returns the ids of the voters in ascending order. */
export function votersOf(config: Configuration): readonly MemberId[] {
  return ascending(config.voters);
}

/** Reports whether `agrees` holds for a majority of voters. An empty set has no majority. */
export function isQuorum(
  { voters }: Configuration,
  agrees: (member: MemberId) => boolean,
): boolean {
  let count = 0;
  for (const member of voters) if (agrees(member)) count++;
  return count * 2 > voters.length;
}

/** Returns the highest value that a quorum has reached, where `of` gives each member's value. */
export function quorumNumber({ voters }: Configuration, of: (member: MemberId) => number): number {
  if (voters.length === 0) return 0;
  const numbers = voters.map(of).sort((a, b) => b - a);
  return numbers[Math.floor(voters.length / 2)] as number;
}

/** Returns the configuration after the change, or the reason why the change is invalid. */
export function applyChange(
  config: Configuration,
  { kind, member }: Change,
): Configuration | { readonly wrong: string } {
  const voters = new Set(config.voters);
  const learners = new Set(config.learners);
  const known = voters.has(member) || learners.has(member);
  if (kind === "addLearner" && known) return { wrong: `member ${member} already exists` };
  if (kind !== "addLearner" && !known) return { wrong: `there is no member ${member}` };
  if (kind === "promote" && voters.has(member))
    return { wrong: `member ${member} is already a voter` };
  if (kind === "addLearner") learners.add(member);
  else learners.delete(member);
  if (kind === "promote") voters.add(member);
  if (kind === "remove") voters.delete(member);
  if (voters.size === 0) return { wrong: "no voter would be left" };
  return { voters: ascending(voters), learners: ascending(learners) };
}

function ascending(members: Iterable<MemberId>): readonly MemberId[] {
  return [...members].sort((a, b) => a - b);
}

export const configurationCodec: Codec<Configuration> = struct<Configuration>({
  voters: listOf(uintCodec),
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
