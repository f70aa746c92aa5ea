/**
 * `quorate/hocuspocus` stores Yjs documents and shares them between Hocuspocus servers. It needs the
 * packages `@hocuspocus/server`, `yjs` and `y-protocols`.
 */
export { type ExtensionOptions, quorateExtension } from "./extension.ts";
export { type Edited, type YjsDocument, yjsDocument } from "./yjs-document.ts";
export type { Refused } from "../../mechanisms/kit/object/object.ts";
export type { CallOptions } from "../../contract/keyspace.ts";
export type { VersionSaved } from "../../mechanisms/convergence/document/handle.ts";
export type { Quorate } from "../quorate.ts";
export type { Name } from "../../mechanisms/kit/values/name.ts";
