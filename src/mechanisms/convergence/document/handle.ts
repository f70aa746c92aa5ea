/** The public types of a document. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Explanation } from "../../kit/methods/explanation.ts";
import type { Listed, ListOptions } from "../../kit/object/list.ts";
import type { Refused } from "../../kit/object/object.ts";
import type { Accepted, Deleted } from "../../kit/object/results.ts";

/** A point in the life of a document. */
export interface DocumentPosition {
  /** Starts at 1, and grows with each deletion. */
  readonly generation: number;
  /** The number of updates in this generation. The first update has position 1. */
  readonly position: number;
}

export interface DocumentSnapshot {
  /** The snapshot stands for all updates up to this position. */
  readonly position: number;
  readonly bytes: Uint8Array;
}

export interface LoadedDocument extends DocumentPosition {
  readonly snapshot: DocumentSnapshot | undefined;
  /** The updates after the snapshot, in order. The last one has `position`. */
  readonly updates: readonly Uint8Array[];
}

export interface AppendOptions extends CallOptions {
  /**
   * Appends only if the log ends at this position. 0 creates the first content once. Default: no
   * condition.
   */
  readonly ifPosition?: number | undefined;
  /**
   * Appends only if the document was not deleted since this generation was loaded. Default: no
   * condition.
   */
  readonly generation?: number | undefined;
}

/** `position` is that of the call's last update. In a refusal, it is where the log ends. */
export type Appended = DocumentPosition & ({ readonly ok: true } | Refused<"conflict" | "deleted">);

export interface FollowDocumentOptions extends CallOptions {
  /** What the caller already has, such as the result of `load`. Default: nothing. */
  readonly from?: DocumentPosition | undefined;
}

export type DocumentChange =
  /** The next updates. The last one has `position`. */
  | { readonly kind: "updates"; readonly position: number; readonly updates: readonly Uint8Array[] }
  /** A snapshot has replaced updates that the follower had not read yet. */
  | ({ readonly kind: "snapshot" } & DocumentSnapshot)
  /** What the follower has is no longer stored. This is the last change. */
  | { readonly kind: "deleted" }
  /** The store has lost writes, and may lack what the follower has. This is the last change. */
  | { readonly kind: "lost" };

/** Merges a stored snapshot and the updates after it into one value. */
export type Build = (stored: LoadedDocument) => Uint8Array | Promise<Uint8Array>;

/** `duplicate` is true if no update followed the snapshot, so that nothing was built. */
export type Compacted =
  | (Accepted & { readonly position: number })
  | Refused<"conflict" | "deleted" | "not-found">;

export interface DocumentVersion {
  readonly name: string;
  /** The version was built from the updates up to this position. */
  readonly position: number;
  readonly savedAt: Date;
  readonly sizeBytes: number;
}

export type LoadedVersion = DocumentVersion & { readonly bytes: Uint8Array };

export type VersionSaved =
  | ({ readonly ok: true } & DocumentVersion)
  | Refused<"exists" | "deleted" | "not-found">;

export type VersionsOptions = Omit<ListOptions, "state">;

export interface DocumentExplanation extends Explanation<"document">, DocumentPosition {
  /** The size of the snapshot and of the updates after it. Versions are not included. */
  readonly sizeBytes: number;
  readonly snapshotBytes: number;
  readonly updatesSinceSnapshot: number;
  /** The number of named versions. */
  readonly versions: number;
}

/** In a call that takes several round trips, `timeoutMs` applies to each. `append` has one limit. */
export interface DocumentHandle {
  readonly name: string;
  /**
   * Appends one update, or several in one atomic step, up to 64 MiB. The calls of one connection
   * keep their order. A call that returns `ok` has appended exactly once, even if replies were lost.
   * Cost: one round trip and flush, which concurrent calls share. Above 16 KiB, one more per 256 KiB.
   */
  append(update: Uint8Array | readonly Uint8Array[], options?: AppendOptions): Promise<Appended>;
  /**
   * Reads one consistent state. A document that does not exist is at position 0. Cost: one round
   * trip per 1,000 appends, and one per 4 MiB of the snapshot.
   */
  load(options?: CallOptions): Promise<LoadedDocument>;
  /**
   * Yields everything after `from`, without a gap, until `signal` aborts or the document is deleted.
   * It outlasts outages. Without `from`, it throws if its first read fails. Cost: one watch.
   */
  follow(options?: FollowDocumentOptions): AsyncGenerator<DocumentChange, void>;
  /**
   * Reads the stored log, and replaces what it read with the snapshot that `build` returns. Later
   * updates stay. If another process compacts first, nothing changes. It works on a full store.
   */
  compact(build: Build, options?: CallOptions): Promise<Compacted>;
  /** Reads the stored log, and keeps what `build` returns under a name that is not in use. */
  saveVersion(name: string, build: Build, options?: CallOptions): Promise<VersionSaved>;
  /** Lists the versions in the order of their names. */
  versions(options?: VersionsOptions): AsyncGenerator<Listed<DocumentVersion>, void>;
  /** Returns a version with its bytes, or undefined if no version has this name. */
  loadVersion(name: string, options?: CallOptions): Promise<LoadedVersion | undefined>;
  /** Deletes one version. */
  deleteVersion(name: string, options?: CallOptions): Promise<Deleted>;
  /**
   * Shows a value of up to 16 KiB, such as a cursor, to all readers of `announcements`. It ends with
   * the connection's session, or when you announce `undefined`. Cost: one round trip and flush.
   */
  announce(id: string, value: Uint8Array | undefined, options?: CallOptions): Promise<void>;
  /** Yields all announcements by id, and again after changes. A slow reader skips to the latest. */
  announcements(options?: CallOptions): AsyncGenerator<ReadonlyMap<string, Uint8Array>, void>;
  /** Deletes the log, the snapshot and all versions in one step, and starts the next generation. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** Describes the size of the log and the snapshot. Cost: one round trip. */
  explain(options?: CallOptions): Promise<DocumentExplanation>;
  /** Yields the explanation, and then each new one, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<DocumentExplanation, void>;
}
