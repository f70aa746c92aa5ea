/**
 * Serialises a Raft member's state, so that the model checker can detect duplicate states.
 *
 * Counters that only grow (ticks, tickets, rounds) are omitted or made relative, so different paths
 * to a state give the same text. Output that the host has not yet collected is included.
 */
import type { Core } from "./core.ts";
import type { Entry } from "./messages.ts";

export function fingerprint(core: Core): string {
  const { log } = core;
  const entries = log.slice(log.first, log.last, Infinity).map(entryText).join("");
  const parts: (string | number | boolean)[] = [
    core.role,
    core.term,
    core.vote,
    core.durable.term,
    core.durable.vote,
    core.writingState?.term ?? "-",
    core.writingState?.vote ?? "-",
    core.leader,
    log.first,
    entries,
    log.commit,
    log.fingerprint(),
    core.applied,
    core.handedToApply,
    [...core.votes].join(" "),
    [...core.preVotes].join(" "),
    core.byTransfer,
    core.firstSplitTerm,
    core.sinceContact,
    core.sinceHeartbeat,
    core.electionTimeout,
    Math.max(0, core.noVoteUntil - core.ticks),
    Math.max(0, core.noCampaignUntil - core.ticks),
    core.flushTicks,
    core.transfer === undefined ? "-" : `${core.transfer.to}${core.transfer.asked}`,
    core.verified,
    core.acknowledged,
    core.ackDue,
    core.isLoading,
    JSON.stringify(core.lost ?? null),
    core.reads.fingerprint(),
    JSON.stringify([core.held, core.messages, core.readsDone, core.readsRefused]),
    JSON.stringify([core.reception ?? null, core.chunkReads.length, core.chunkWrites.length]),
  ];
  for (const [member, progress] of core.progress) parts.push(member, progress.fingerprint());
  return parts.join(",");
}

/**
 * Formats an entry as `index/term`. Appends `*` for a configuration entry, and the quoted content
 * for a data entry.
 */
export function entryText({ index, term, kind, data }: Entry): string {
  const content = kind === "data" ? `"${String.fromCharCode(...data)}"` : "";
  return `${index}/${term}${kind === "noop" ? "" : kind === "config" ? "*" : content} `;
}
