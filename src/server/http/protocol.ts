/**
 * Serves the HTTP protocol and the console on the server's port, for the server's users and the
 * tokens of its token file.
 *
 * Invariants:
 * - I1 Every operation of a user runs as that user, so the replica decides what it may touch.
 * - I2 The caller is identified again for each operation, so a revoked token stops at once.
 * - I3 A token of the file is no user. Only its grant confines it, as in a mounted handler.
 * - I4 With a token file, no request is served without credentials.
 */
import { hostname } from "node:os";
import { embeddedKeyspace } from "../../backends/embedded/embedded.ts";
import { REMOTE_GUARANTEE } from "../../backends/remote/remote.ts";
import { QuorateError } from "../../base/errors.ts";
import type { Client } from "../../base/ports/network.ts";
import { withPages } from "../../console/pages.ts";
import { type Identity, ROOT, SYSTEM } from "../../contract/auth.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { hostClock } from "../../host/clock.ts";
import { type Grant, grantOf, type Permission } from "../../protocol/access.ts";
import { createApp } from "../../protocol/app.ts";
import type { RequestHead } from "../../protocol/exchange.ts";
import { serveNode } from "../../protocol/node.ts";
import type { Transport } from "../../protocol/transport.ts";
import { commitmentLayer } from "../../sdk/layer.ts";
import type { Driver } from "../../store/driver/api.ts";
import { wrapDriver } from "../../store/driver/wrap.ts";
import { asUser } from "../../store/service/auth/as-user.ts";
import type { Authenticator } from "../../store/service/auth/authenticator.ts";
import { KEYSPACE_PATH } from "../../wire/http/messages.ts";
import type { LeaderGuard } from "../grpc/leader-guard.ts";
import { digestOf } from "../token-file.ts";
import type { HttpRequest, HttpResponse } from "./exchange.ts";
import { identifier, loggingIn } from "./identify.ts";
import { actionsTo, type ServerEvent } from "../operator-log.ts";

export interface ProtocolParts {
  /** Forwards requests to the leader. */
  readonly driver: Driver;
  readonly authenticator: Authenticator;
  /** Undefined on a standalone server. */
  readonly leaderGuard: LeaderGuard | undefined;
  /** Looks a request up in the token file, if there is one. */
  readonly byToken: ((request: RequestHead) => Permission | undefined) | undefined;
  readonly members: NonNullable<Grant["members"]>;
  readonly allowOrigins: readonly string[];
  readonly stopping: AbortSignal;
  readonly warn: (message: string) => void;
  readonly log?: ((event: ServerEvent) => void) | undefined;
}

export type ServeProtocol = (
  request: HttpRequest,
  response: HttpResponse,
  client: Client,
) => Promise<void>;

/** The requests of one caller share a layer, so that they are batched and check a password once. */
interface Caller {
  readonly identify: () => Identity;
  readonly commitment: CommitmentLayer;
}

const CALLERS_MAX = 1_000;
const SESSION_TTL_MS = 10_000;

export function protocolServer(parts: ProtocolParts): ServeProtocol {
  const { driver, authenticator, byToken, members, allowOrigins, stopping, warn } = parts;
  const callers = new Map<string, Caller>();
  const system = callerOf(parts, () => SYSTEM);
  const grant = async (request: RequestHead, { client }: Transport): Promise<Grant> => {
    if (byToken === undefined) return await grantToUser(request, client);
    try {
      return { ...(await grantOf(system, byToken, request)), members };
    } catch (refusal) {
      if (!driver.users.state.enabled) throw refusal;
      return await grantToUser(request, client).catch((error: unknown) => {
        // While the file is invalid, a token that no user has may still be a good one.
        const isUndecided = QuorateError.is(refusal, "UNAVAILABLE");
        throw isUndecided && QuorateError.is(error, "UNAUTHENTICATED") ? refusal : error;
      });
    }
  };
  const grantToUser = async ({ headers }: RequestHead, client?: Client): Promise<Grant> => {
    const isOpen = !driver.users.state.enabled;
    const header = isOpen ? undefined : (headers.get("authorization") ?? undefined);
    const key = header === undefined ? `peer ${client?.peerName ?? ""}` : digestOf(header);
    const caller =
      callers.get(key) ?? callerOf(parts, await identifier(authenticator, header, client));
    const check = (): Promise<void> => {
      const refused = driver.authorize({ kind: "attend" }, caller.identify());
      return refused === undefined ? Promise.resolve() : Promise.reject(new QuorateError(refused));
    };
    callers.delete(key);
    await check();
    callers.set(key, caller);
    const [oldest = ""] = callers.keys();
    if (callers.size > CALLERS_MAX) callers.delete(oldest);
    const identity = caller.identify();
    const access = isOpen || mayWrite(driver, identity) ? "write" : "read";
    const user = identity.kind === "user" ? identity.name : undefined;
    return { commitment: caller.commitment, access, hasKeyspace: true, user, check, members };
  };
  const login = (user: string, password: string, client?: Client): Promise<string> =>
    authenticator.login(user, password, client);
  const app = withPages(
    createApp({
      grant: loggingIn(grant),
      login,
      allowOrigins,
      stopping,
      logger: { warn },
      logAction: actionsTo(parts.log),
    }),
  );
  return (request, response, client) => {
    if (parts.leaderGuard !== undefined && request.url?.startsWith(KEYSPACE_PATH) === true)
      closeWhenLeaderless(parts.leaderGuard, response);
    return serveNode(app, request, response, client);
  };
}

/**
 * Closes the connection of a watch when the member has no leader. After a normal end, the client
 * would reuse the connection and reach this member again.
 */
function closeWhenLeaderless(guard: LeaderGuard, response: HttpResponse): void {
  if (response.destroyed) return;
  const stream = {
    end(): void {
      // A pending call has sent no headers. It fails with its own error, which may be definite.
      if (!response.headersSent || response.writableEnded) return;
      response.goAway?.();
      response.destroy();
    },
  };
  guard.add(stream);
  response.once("close", () => guard.delete(stream));
}

function callerOf({ driver, warn }: ProtocolParts, identify: () => Identity): Caller {
  // The server outlives its callers, so they must leave no listener behind.
  const own = wrapDriver(asUser(driver, identify), { label: "quorate:", onStopped: () => {} });
  const keyspace = embeddedKeyspace({ driver: own, clock: hostClock, guarantee: REMOTE_GUARANTEE });
  const identity = { service: "quorate", host: hostname(), pid: process.pid };
  const options = { identity, sessionTtlMs: SESSION_TTL_MS, logger: { warn } };
  return { identify, commitment: commitmentLayer(keyspace, options) };
}

/** Reports whether the user may write any key. The console hides its buttons otherwise. */
function mayWrite({ users }: Driver, identity: Identity): boolean {
  const roles = (identity.kind === "user" ? users.user(identity.name)?.roles : undefined) ?? [];
  return roles.some(
    (role) =>
      role === ROOT || users.role(role)?.permissions.some(({ access }) => access !== "read"),
  );
}
