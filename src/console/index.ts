/** `quorate/console`: the console and the HTTP protocol, for mounting in an application. */
import type { OnCommitment } from "../contract/layer.ts";
import { appFor, type Handler, handlerOf, type HandlerOptions } from "../protocol/handler.ts";
import { withPages } from "./pages.ts";

export type {
  Authorize,
  Handler,
  HandlerOptions,
  MeshSource,
  Permission,
} from "../protocol/index.ts";
export type { NodeRequest, NodeResponse } from "../protocol/node.ts";
export type { MeshExplanation } from "../mesh/explanation.ts";
export type { Name } from "../mechanisms/kit/values/name.ts";
export type { OnCommitment } from "../contract/layer.ts";
export type { MeshMember, MeshView } from "../mesh/member.ts";
export type { MeshDropped } from "../mesh/net/wire.ts";

/**
 * Returns a handler that serves the console at its root, and the protocol under `/v1`. It works
 * under any path, with or without a trailing slash. `authorize` decides every request for data. The
 * page itself contains no data, and anybody may load it.
 *
 * Throws INVALID or CONFIG for an invalid option.
 */
export function consoleHandler(on: OnCommitment, options: HandlerOptions): Handler {
  return handlerOf(withPages(appFor(on, options)));
}
