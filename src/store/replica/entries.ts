/**
 * Converts between keyspace entries and Raft log entries.
 *
 * A data entry holds the output of `encodeEntry`. The no-op entry that starts a term changes
 * nothing, not even the store's clock. A configuration entry has an extra payload (its context),
 * which is either empty or a keyspace entry with member addresses.
 */
import { ByteWriter } from "../../base/codec.ts";
import type { Base } from "../keyspace/base.ts";
import type { Entry, EntryPayload, MetaChange } from "../keyspace/effects.ts";
import { decodeEntry, encodeEntry } from "../keyspace/entry-codec.ts";
import type { MemberRecord } from "../keyspace/members.ts";
import { contextOf, decodeConfiguration } from "../raft/configuration.ts";
import type { Entry as RaftEntry } from "../raft/messages.ts";

/** Decodes a Raft entry into the entry to apply to `base`. Throws `Malformed` for invalid data. */
export function keyspaceEntry({ index, term, kind, data }: RaftEntry, base: Base): Entry {
  switch (kind) {
    case "data":
      return { index, term, ...decodeEntry(data) };
    case "noop":
      return { index, term, time: base.time, transactions: [] };
    case "config": {
      const context = contextOf(data);
      const payload = context.length === 0 ? NOTHING : decodeEntry(context);
      const time = Math.max(base.time, payload.time);
      return { index, term, ...payload, time, membership: decodeConfiguration(data) };
    }
  }
}
const NOTHING: EntryPayload = { time: 0, transactions: [] };

/**
 * Encodes a new member's record for the configuration entry that adds the member. With `toVote`,
 * the member is also marked for promotion to voter.
 */
export function memberContext(member: MemberRecord, toVote: boolean): Uint8Array {
  const writer = new ByteWriter(256);
  const meta: MetaChange[] = [{ kind: "memberSet", member }];
  if (toVote) meta.push({ kind: "voteDue", id: member.id });
  encodeEntry(writer, { time: 0, transactions: [{ revision: 0, changes: [], meta }] });
  return writer.take();
}
