/** `quorate/protocol`: the HTTP protocol, for mounting in an application. */
export type { Authorize, Permission } from "./access.ts";
export { type Handler, type HandlerOptions, protocolHandler } from "./handler.ts";
export type { MeshSource } from "./meshes.ts";
export type { NodeRequest, NodeResponse } from "./node.ts";
export type { MeshExplanation } from "../mesh/explanation.ts";
export type { Name } from "../mechanisms/kit/values/name.ts";
export type { OnCommitment } from "../contract/layer.ts";
export type { MeshMember, MeshView } from "../mesh/member.ts";
export type { MeshDropped } from "../mesh/net/wire.ts";
