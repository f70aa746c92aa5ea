/**
 * Executes membership commands and tracks them until they get a reply.
 *
 * Invariants:
 * - I1 A membership change succeeds once its configuration is applied.
 * - I2 A leadership transfer succeeds when this member hears from the target as the leader. It fails
 *   if the target does not take over in time.
 */
import { unreachable } from "../../base/assert.ts";
import { failure, type Failure } from "../../base/errors.ts";
import type { Reply } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { MetaChange } from "../keyspace/effects.ts";
import { type MemberId, NOBODY } from "../raft/messages.ts";
import type { Raft } from "../raft/raft.ts";
import { memberContext } from "./entries.ts";
import { leaderChanged, type LeaderHint } from "./errors.ts";
import { changeOf, type MemberCommand } from "./members.ts";

interface Replier {
  reply(id: number, reply: Reply): void;
}

interface PendingChange {
  readonly id: number;
  /** The log index of the configuration entry. */
  readonly index: number;
  readonly revision: number;
}

interface PendingTransfer {
  readonly id: number;
  readonly to: MemberId;
  readonly revision: number;
}

export class MemberCommands {
  #changing: PendingChange[] = [];
  #transferring: PendingTransfer[] = [];

  change(changing: PendingChange): void {
    this.#changing.push(changing);
  }
  transfer(transferring: PendingTransfer): void {
    this.#transferring.push(transferring);
  }

  applied(index: number, replier: Replier): void {
    if (this.#changing.length === 0) return;
    const done = this.#changing.filter((each) => each.index <= index);
    this.#changing = this.#changing.filter((each) => each.index > index);
    for (const { id, revision } of done) replier.reply(id, { ok: true, response: { revision } });
  }

  /** Replies to the leadership transfers that have ended. */
  settleTransfers(raft: Raft, replier: Replier): void {
    if (this.#transferring.length === 0 || raft.isTransferring) return;
    // The election is still open. If it finds no leader, this member soon becomes a candidate.
    if (raft.role === "follower" && raft.leader === NOBODY) return;
    for (const { id, to, revision } of this.#transferring.splice(0)) {
      if (raft.leader === to) {
        replier.reply(id, { ok: true, response: { revision } });
        continue;
      }
      const reason = failure("CONTENTION", {
        object: `member ${to}`,
        what: "did not take over in time",
        remedy: "Check that the member is reachable and up to date, then try again.",
      });
      replier.reply(id, { ok: false, failure: reason });
    }
  }

  deposed(leader: LeaderHint, replier: Replier): void {
    for (const { id } of this.#changing.splice(0))
      replier.reply(id, { ok: false, failure: leaderChanged(leader) });
  }
}

/** The parts of the replica that a membership command uses. */
export interface MemberCommandScope {
  readonly raft: Raft;
  readonly base: Base;
  readonly pending: MemberCommands;
  readonly replier: Replier;
  /** Adds `meta` to the next log entry, and sends `reply` once that entry is committed. */
  propose(meta: readonly MetaChange[], reply: Reply): void;
}

export function executeMemberCommand(
  { id, order: command }: { readonly id: number; readonly order: MemberCommand },
  scope: MemberCommandScope,
): void {
  const { raft, base, pending, replier } = scope;
  const { revision } = base;
  const refuse = (reason: Failure): void => replier.reply(id, { ok: false, failure: reason });
  switch (command.kind) {
    case "add":
    case "promote":
    case "remove": {
      if (command.kind === "add" && base.members.wasRemoved(command.member.id))
        return refuse(idRemoved(command.member.id));
      const context =
        command.kind === "add" ? memberContext(command.member, command.toVote === true) : undefined;
      const admitted = raft.step({ kind: "change", change: changeOf(command), context });
      if (admitted?.ok === true) pending.change({ id, index: admitted.index, revision });
      else if (admitted !== undefined) refuse(admitted.failure);
      return;
    }
    case "update": {
      const record = base.members.record(command.id);
      if (record === undefined) return refuse(unknownMember(command.id));
      const member = { ...record, peerUrls: command.peerUrls };
      scope.propose([{ kind: "memberSet", member }], { ok: true, response: { revision } });
      return;
    }
    case "transfer": {
      const admitted = raft.step({ kind: "transfer", to: command.to });
      if (admitted?.ok === true) pending.transfer({ id, to: command.to, revision });
      else if (admitted !== undefined) refuse(admitted.failure);
      return;
    }
    default:
      unreachable(command);
  }
}

function idRemoved(id: MemberId): Failure {
  return failure("INVALID", {
    object: `member ${id}`,
    what: "was removed, and its id cannot be reused",
    remedy: "Add it under another id, with an empty directory.",
    details: { reason: "idRemoved" },
  });
}

function unknownMember(id: MemberId): Failure {
  return failure("INVALID", {
    object: `member ${id}`,
    what: "is not a member of this cluster",
    remedy: "List the members and correct the id.",
  });
}
