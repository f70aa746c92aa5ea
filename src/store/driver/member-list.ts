/** Lists the addresses of all members in the configuration, for the peer network. */
import type { Members } from "../keyspace/members.ts";
import type { PeerAddress } from "./peers.ts";

export function addressesOf(members: Members): readonly PeerAddress[] {
  const { voters, learners } = members.membership;
  const ids = [...voters, ...learners].sort((a, b) => a - b);
  return ids.map((id) => {
    const record = members.record(id);
    return {
      id,
      name: record?.name ?? "",
      peerUrls: record?.peerUrls ?? [],
      clientUrls: record?.clientUrls ?? [],
      identity: record?.identity ?? "",
      learner: learners.includes(id),
    };
  });
}
