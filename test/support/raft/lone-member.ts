/** Helpers for testing a single Raft member, with the test acting as its peers. */
import { toArray, type Bytes } from "../../../src/base/bytes.ts";
import type { Durable } from "../../../src/store/raft/core.ts";
import type { Entry, Message, MessageBody } from "../../../src/store/raft/messages.ts";
import { ManualCluster } from "./manual-cluster.ts";
import { emptyDisk, type SimMember } from "./sim-member.ts";

/** Returns one entry for each given term, starting at index 1. */
export function entriesOf(...terms: readonly number[]): readonly Entry[] {
  return terms.map((term, at) => ({
    index: at + 1,
    term,
    kind: "data",
    data: toArray(`${at + 1}.${term}` as Bytes),
  }));
}

/** Returns stored state with the given term and vote, and one entry for each of `terms`. */
export function diskOf(
  voters: readonly number[],
  term: number,
  vote: number,
  ...terms: readonly number[]
): Durable {
  return { ...emptyDisk(voters), hardState: { term, vote }, entries: entriesOf(...terms) };
}

/** Starts member 1 from `disk`, without any peers. */
export function startAlone(disk: Durable): SimMember {
  return new ManualCluster([]).start(1, disk);
}

export function deliverTo(member: SimMember, from: number, term: number, body: MessageBody): void {
  member.step({ kind: "message", message: { from, to: member.id, term, ...body } as Message });
}

/** Flushes the member's writes and returns the messages it has sent since the last call. */
export function takeSent(member: SimMember): readonly Message[] {
  member.flushAll();
  return member.out.splice(0);
}

export function termsOf(member: SimMember): readonly (number | undefined)[] {
  const { log } = member.raft;
  return Array.from({ length: log.last - log.first + 1 }, (_, at) => log.term(log.first + at));
}
