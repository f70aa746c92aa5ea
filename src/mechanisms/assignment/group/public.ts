/** The public types of `q.group`. */
export type { GroupDefinition, GroupOptions } from "./definition.ts";
export type { GroupExplanation, GroupMember, GroupPartition } from "./explanation.ts";
export type { GroupHandle } from "./group.ts";
export type {
  ExtendGroupLeaseOptions,
  GroupLease,
  GroupLeaseOptions,
  LeasedPartition,
} from "./lease.ts";
export type { GroupMemberOptions } from "./member.ts";
export type { OwnedPartition } from "./partitions.ts";
