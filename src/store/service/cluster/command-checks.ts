/**
 * Pure checks that validate membership commands before they reach Raft. An error's `details.reason`
 * identifies the failed check.
 */
import { failure, type Failure } from "../../../base/errors.ts";
import type { PeerAddress } from "../../driver/peers.ts";

const PEER_URL = /^https?:\/\/(\[[^\]]+\]|[^:/]+):\d{1,5}$/;

/** Returns an error if the peer URLs are malformed or already in use. */
export function checkAdd(
  peerUrls: readonly string[],
  others: readonly PeerAddress[],
): Failure | undefined {
  const object = `member at ${peerUrls.join(",") || "no url"}`;
  if (peerUrls.length === 0 || !peerUrls.every((url) => PEER_URL.test(url)))
    return failure("INVALID", {
      object,
      what: "needs peer URLs of the form http://HOST:PORT",
      remedy: "Pass the URLs at which the other members can reach it.",
      details: { reason: "badPeerUrls" },
    });
  const taken = others.find((each) => each.peerUrls.some((url) => peerUrls.includes(url)));
  if (taken === undefined) return undefined;
  return failure("INVALID", {
    object,
    what: `has a URL that member ${taken.id} already uses`,
    remedy: "Use different URLs, or remove that member first.",
    details: { reason: "peerUrlExists" },
  });
}

export function checkPromote(id: number, members: readonly PeerAddress[]): Failure | undefined {
  const member = members.find((each) => each.id === id);
  if (member === undefined) return memberNotFound(id);
  if (member.learner) return undefined;
  return failure("INVALID", {
    object: `member ${id}`,
    what: "is already a voter",
    remedy: "List the members and choose a learner.",
    details: { reason: "notLearner" },
  });
}

export function checkUpdate(
  id: number,
  peerUrls: readonly string[],
  members: readonly PeerAddress[],
): Failure | undefined {
  if (!members.some((each) => each.id === id)) return memberNotFound(id);
  return checkAdd(
    peerUrls,
    members.filter((each) => each.id !== id),
  );
}

/**
 * Checks the removal of member `id`. A majority of the remaining voters must have been started and
 * be reachable. If `id` itself is unreachable, the reachability check is skipped, because removing
 * it cannot break a working quorum.
 */
export function checkRemove(
  id: number,
  members: readonly PeerAddress[],
  isReached: (id: number) => boolean,
): Failure | undefined {
  const member = members.find((each) => each.id === id);
  if (member === undefined) return memberNotFound(id);
  if (member.learner) return undefined;
  const voters = members.filter((each) => !each.learner && each.id !== id);
  const started = voters.filter(({ name }) => name !== "");
  if (started.length * 2 <= voters.length)
    return failure("INVALID", {
      object: `member ${id}`,
      what: `cannot be removed: only ${started.length} of the ${voters.length} remaining voters have been started`,
      remedy: "Start the other members first, or remove the members that were never started.",
      details: { reason: "notEnoughStarted" },
    });
  const reached = voters.filter((each) => isReached(each.id));
  if (reached.length * 2 > voters.length || !isReached(id)) return undefined;
  return failure("CONTENTION", {
    object: `member ${id}`,
    what: `cannot be removed now: only ${reached.length} of the ${voters.length} remaining voters are reachable`,
    remedy: "Restart or remove the unreachable members first.",
    details: { reason: "unhealthy" },
  });
}

export function checkTransfer(to: number, members: readonly PeerAddress[]): Failure | undefined {
  const member = members.find(({ id }) => id === to);
  if (member !== undefined && !member.learner) return undefined;
  return failure("INVALID", {
    object: `member ${to}`,
    what: member === undefined ? "is not a member of this cluster" : "is a learner and cannot lead",
    remedy: "List the members and choose a voter.",
    details: { reason: "badTransferee" },
  });
}

function memberNotFound(id: number): Failure {
  return failure("INVALID", {
    object: `member ${id}`,
    what: "is not a member of this cluster",
    remedy: "List the members and check the id.",
    details: { reason: "memberNotFound" },
  });
}

/** Returns the error for a membership change on a standalone server. */
export function standaloneError(): Failure {
  return failure("CONFIG", {
    object: "cluster",
    what: "is a standalone server that does not listen for peers",
    remedy: "Restart the server with --peer-listen, then add members.",
    details: { reason: "oneMember" },
  });
}
