/**
 * A watch that ends when its user loses permission to read the watched range.
 *
 * Invariants:
 * - I1 After users or roles change, permission is checked again before the next batch or hint.
 * - I2 A watch that lost permission gets an error instead of its next batch. This includes watches
 *   opened before authentication was enabled.
 *
 * This differs from etcd, which checks permission only when the watch is opened.
 */
import type { Failure } from "../../../base/errors.ts";
import type { Identity } from "../../../contract/auth.ts";
import type { WatchBatch, WatchRequest } from "../../../contract/keyspace.ts";
import { isServing, movedFailure } from "../../../contract/move.ts";
import type { WatchHub } from "../watch-hub.ts";
import type { HubHandle } from "../watcher.ts";
import type { WatchSink } from "../../../contract/watch-stream.ts";
import type { AuthState } from "./users.ts";

export function openAuthorizedWatch(
  hub: WatchHub,
  watch: { readonly request: WatchRequest; readonly identity: Identity },
  sink: WatchSink,
): HubHandle {
  const permitted = new AuthorizingSink(hub, watch, sink);
  permitted.handle = hub.open(watch.request, permitted);
  return permitted.handle;
}

/**
 * Checks permission before forwarding to `sink`. This is a class so that many watches share one
 * copy of the methods.
 */
class AuthorizingSink implements WatchSink {
  readonly #hub: WatchHub;
  readonly #request: WatchRequest;
  readonly #identity: Identity;
  readonly #sink: WatchSink;
  /** The auth state at the last successful permission check. */
  #checkedState: AuthState | undefined;
  handle: HubHandle | undefined;

  constructor(
    hub: WatchHub,
    { request, identity }: { readonly request: WatchRequest; readonly identity: Identity },
    sink: WatchSink,
  ) {
    this.#hub = hub;
    this.#request = request;
    this.#identity = identity;
    this.#sink = sink;
  }

  started(revision: number): void {
    const { key, end } = this.#request;
    const { move } = this.#hub.base;
    const refused = this.#hub.base.authority.authorize(this.#identity, { kind: "watch", key, end });
    if (this.#acceptOrEnd(refused ?? (isServing(move) ? undefined : movedFailure(move))))
      this.#sink.started(revision);
  }

  hasCapacity(): boolean {
    return this.#sink.hasCapacity?.() ?? true;
  }

  batch(batch: WatchBatch): boolean {
    return this.#isPermitted() && this.#sink.batch(batch);
  }

  hint(): void {
    if (this.#isPermitted()) this.#sink.hint?.();
  }

  ended(failure: Failure): void {
    this.#sink.ended(failure);
  }

  #isPermitted(): boolean {
    const { users, authority } = this.#hub.base;
    const known = this.#checkedState === users.state;
    return known || this.#acceptOrEnd(authority.reauthorizeWatch(this.#identity, this.#request));
  }

  #acceptOrEnd(refused: Failure | undefined): boolean {
    if (refused === undefined) {
      this.#checkedState = this.#hub.base.users.state;
      return true;
    }
    this.handle?.cancel();
    this.#sink.ended(refused);
    return false;
  }
}
