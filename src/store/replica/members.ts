/**
 * Membership commands, and the Raft and keyspace changes that they cause.
 *
 * Invariants:
 * - I1 A new member and its addresses are added in the same entry.
 * - I2 When a member reports new details, the leader updates the member's record. A recorded
 *   directory identity is never overwritten.
 */
import type { Base } from "../keyspace/base.ts";
import type { MetaChange } from "../keyspace/effects.ts";
import { hasMember, type MemberRecord } from "../keyspace/members.ts";
import type { Change } from "../raft/configuration.ts";
import type { MemberId } from "../raft/messages.ts";

/** A command that changes the membership or the leader. */
export type MemberCommand =
  /**
   * Adds a learner, which receives the log but does not vote. With `toVote`, it is promoted once it
   * has caught up.
   */
  | { readonly kind: "add"; readonly member: MemberRecord; readonly toVote?: boolean | undefined }
  /** Makes a learner a voter. The learner must have caught up. */
  | { readonly kind: "promote"; readonly id: MemberId }
  | { readonly kind: "remove"; readonly id: MemberId }
  /** Changes a member's peer addresses. */
  | { readonly kind: "update"; readonly id: MemberId; readonly peerUrls: readonly string[] }
  /** Transfers leadership to another voter. */
  | { readonly kind: "transfer"; readonly to: MemberId };

/** The details that a member reports when it connects. */
export interface MemberInfo {
  readonly identity: string;
  readonly name: string;
  readonly clientUrls: readonly string[];
  /**
   * The addresses at which peers reach the member. A member that started standalone must report
   * them, because no `add` command has recorded them.
   */
  readonly peerUrls?: readonly string[] | undefined;
}

/** Converts a membership command to a Raft configuration change. */
export function changeOf(
  command: Extract<MemberCommand, { readonly kind: "add" | "promote" | "remove" }>,
): Change {
  switch (command.kind) {
    case "add":
      return { kind: "addLearner", member: command.member.id };
    case "promote":
      return { kind: "promote", member: command.id };
    case "remove":
      return { kind: "remove", member: command.id };
  }
}

/**
 * Compares the details that each member reported with its record, and returns the updates needed.
 */
export function memberRecordUpdates(
  base: Base,
  reported: ReadonlyMap<MemberId, MemberInfo>,
): readonly MetaChange[] {
  const found: MetaChange[] = [];
  for (const [id, { identity, name, clientUrls, peerUrls }] of reported) {
    if (!hasMember(base.members.membership, id)) continue;
    const record = base.members.record(id);
    const isOther = record !== undefined && record.identity !== "" && record.identity !== identity;
    if (isOther) continue;
    const isSame =
      record !== undefined &&
      record.identity === identity &&
      record.name === name &&
      record.clientUrls.join() === clientUrls.join();
    if (isSame) continue;
    const known = record ?? { id, peerUrls: peerUrls ?? [] };
    found.push({ kind: "memberSet", member: { ...known, identity, name, clientUrls } });
  }
  return found;
}
