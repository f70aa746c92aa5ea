/** The public types of `q.document`. */
export type {
  AppendOptions,
  Appended,
  Build,
  Compacted,
  DocumentChange,
  DocumentExplanation,
  DocumentHandle,
  DocumentPosition,
  DocumentSnapshot,
  DocumentVersion,
  FollowDocumentOptions,
  LoadedDocument,
  LoadedVersion,
  VersionSaved,
  VersionsOptions,
} from "./handle.ts";
