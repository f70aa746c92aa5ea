/**
 * What a member of a mesh offers to the services that run on it: replicated objects, presence, the
 * quorum store, and the user's own requests.
 *
 * A service has a name, and exchanges bytes with the service of that name on other members. Those
 * bytes are untrusted input.
 */
import type { Cancel } from "../base/ports/clock.ts";
import type { Environment } from "../base/ports/environment.ts";
import type { MeshMember, MeshView } from "./member.ts";

/** The largest body of a request or of its reply. */
export const REQUEST_BYTES_MAX: number = 4 * 1024 * 1024;

/** Answers one request. `signal` aborts when the caller gives up or this member leaves. */
export type Service = (
  body: Uint8Array,
  request: { readonly from: string; readonly signal: AbortSignal },
) => Uint8Array | Promise<Uint8Array>;

export interface Peers extends Environment {
  /** The name of the mesh. */
  readonly mesh: string;
  readonly me: MeshMember;
  /** Aborts when this member has left. */
  readonly signal: AbortSignal;
  view(): MeshView;
  member(name: string): MeshMember | undefined;
  /** Calls `listener` after each change of the view. */
  onView(listener: (view: MeshView) => void): Cancel;
  /**
   * Sends one request to the member named `to`, which may be this one. It runs at most once. A
   * failure is a `QuorateError`, which is definite only if the service certainly did not run.
   */
  call(
    to: string,
    service: string,
    body: Uint8Array,
    options: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
  ): Promise<Uint8Array>;
  serve(service: string, answer: Service): Cancel;
  /** Runs `finish` at a graceful leave, while requests still work. The leave waits for it briefly. */
  beforeLeave(finish: () => Promise<void>): Cancel;
  /** Runs `finish` at the end of a graceful leave, when no more requests arrive. */
  beforeClose(finish: () => Promise<void>): Cancel;
  /** Writes one line to the user's logger, if there is one. */
  warn(message: string): void;
}

/** The key under which a `Mesh` has its `Peers`. */
export const PEERS: unique symbol = Symbol.for("quorate.mesh.peers");

/** What a service needs of the `Mesh` that the user passes to it. */
export interface HasPeers {
  /** @internal */
  readonly [PEERS]: Peers;
}
