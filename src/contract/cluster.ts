/**
 * Cluster members and membership commands, as used by the wire protocols and the CLI. A member id
 * is a positive safe integer and is never reused.
 */

/** The information about a member that clients can see. */
export interface ClusterMember {
  readonly id: number;
  /** Empty until the member has started. */
  readonly name: string;
  /** The URLs that other members connect to. */
  readonly peerUrls: readonly string[];
  /** The URLs that clients connect to. */
  readonly clientUrls: readonly string[];
  /** A learner receives the log, but does not vote or count towards a quorum. */
  readonly learner: boolean;
}

/** A command that lists the members, changes them, or transfers leadership. */
export type ClusterCommand =
  /** Lists the current members. */
  | { readonly kind: "list" }
  /**
   * Adds a member as a learner. Unless `learner` is true, the member is promoted as soon as it has
   * caught up.
   */
  | {
      readonly kind: "add";
      readonly name: string;
      readonly peerUrls: readonly string[];
      readonly learner: boolean;
    }
  /** Promotes a learner to a voter. The learner must have caught up. */
  | { readonly kind: "promote"; readonly id: number }
  | { readonly kind: "remove"; readonly id: number }
  | { readonly kind: "update"; readonly id: number; readonly peerUrls: readonly string[] }
  /** Transfers leadership to another voter. */
  | { readonly kind: "transfer"; readonly to: number };

/** The response to a `ClusterCommand`. */
export interface ClusterResponse {
  readonly members: readonly ClusterMember[];
  /** The leader's id, or 0 if the leader is unknown. */
  readonly leader: number;
  readonly term: number;
  /** The id of the added member, or 0 if no member was added. */
  readonly added: number;
}
