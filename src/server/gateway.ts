/**
 * A server that serves the HTTP protocol and the console over any connection, such as to PostgreSQL.
 * It stores nothing, so several can run behind a load balancer.
 *
 * Invariants:
 * - I1 An address that other machines can reach needs TLS and tokens, unless `insecureBind` is set.
 * - I2 `close` ends long polls and streams, and lets other requests finish.
 * - I3 A new connection gets the certificate that is in the files now, unless they are invalid.
 */
import { once } from "node:events";
import type { Socket } from "node:net";
import { utf8 } from "../base/bytes.ts";
import { fail, QuorateError } from "../base/errors.ts";
import { isLoopback } from "../base/ports/network.ts";
import { must } from "../base/assert.ts";
import { withPages } from "../console/pages.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { hostClock } from "../host/clock.ts";
import { hostHeapBytes } from "../host/heap.ts";
import { grantOf, type Permission } from "../protocol/access.ts";
import { createApp, type SharedOptions } from "../protocol/app.ts";
import { parseBasePath, withoutBasePath } from "../protocol/base-path.ts";
import { refuseForeignName } from "../protocol/browsers.ts";
import type { RequestHead } from "../protocol/exchange.ts";
import { serveNode } from "../protocol/node.ts";
import { collectMetrics } from "../sdk/metrics/index.ts";
import { requireGuarantee } from "../mechanisms/kit/object/object.ts";
import { DRAIN_MS } from "../store/service/acceptor.ts";
import { FairScheduler } from "../store/service/fair-scheduler.ts";
import { Http1Server } from "./http/http1.ts";
import { loggingIn } from "./http/identify.ts";
import { refuseBadEscapes } from "./http/router.ts";
import { addressNeedingAuth, bindAll, parseListen } from "./net/addresses.ts";
import { Clients } from "./net/clients.ts";
import { tlsGate } from "./net/tls.ts";
import { coalescedPage } from "./object-metrics.ts";
import { authorizeByFile } from "./token-file.ts";
import { actionsTo, type ServerEvent } from "./operator-log.ts";

export interface GatewayOptions extends SharedOptions {
  /** `HOST:PORT`. Port 0 picks a free port. */
  readonly listen: string;
  /** A JSON file of bearer tokens. Without it, every caller may write. */
  readonly tokenFile?: string | undefined;
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  readonly insecureBind?: boolean | undefined;
  readonly warn: (message: string) => void;
  readonly log?: ((event: ServerEvent) => void) | undefined;
}

export interface RunningGateway {
  /** Such as `http://127.0.0.1:2379`. */
  readonly url: string;
  /** Does not close the connection to the backend. */
  close(): Promise<void>;
}

/** Longer than the idle timeout of common load balancers, so that they close a connection first. */
const KEEP_ALIVE_MS = 75_000;

/** Throws CONFIG, GUARANTEE or ADDRESS_IN_USE. */
export async function startGateway(
  on: OnCommitment,
  options: GatewayOptions,
): Promise<RunningGateway> {
  const { tokenFile, certFile, keyFile, allowOrigins = [], warn } = options;
  const address = parseListen(options.listen);
  const basePath = parseBasePath(options.basePath);
  const scheduler = new FairScheduler(hostClock);
  const tls = tlsGate({ certFile, keyFile }, scheduler, warn);
  const exposed = addressNeedingAuth([address], tls, options.insecureBind === true);
  if (exposed !== undefined && tokenFile === undefined)
    throw fail("CONFIG", {
      object: `listen ${options.listen}`,
      what: "is an address that other machines can reach, but callers are not authenticated",
      remedy: "Set --token-file, or pass --insecure-bind if the network is trusted.",
    });
  const anybody = ({ headers }: RequestHead): Permission => {
    const names = { host: headers.get("host"), origin: headers.get("origin") };
    refuseForeignName(names, allowOrigins, isLoopback(address.host));
    return { access: "write", keyspace: true };
  };
  const authorize = tokenFile === undefined ? anybody : authorizeByFile(tokenFile, warn);
  // Refuse a weak backend now. Otherwise each request would fail.
  requireGuarantee(on.commitment, { consistency: "linearizable" }, "server");
  const stopping = new AbortController();
  const app = createApp({
    ...options,
    basePath: undefined,
    grant: loggingIn((request) => grantOf(on, authorize, request, options.meshes)),
    stopping: stopping.signal,
    logger: { warn },
    logAction: actionsTo(options.log),
  });
  withPages(app);
  app.get("/livez", (c) => c.text("ok"));
  app.get("/readyz", async (c) => ((await isReady(on)) ? c.text("ok") : c.text("not ready", 503)));

  const running = new Set<Promise<unknown>>();
  const server = new Http1Server(scheduler, KEEP_ALIVE_MS, (request, response, client) => {
    if (refuseBadEscapes(request, response)) return;
    request.url = withoutBasePath(request.url, basePath);
    const served = Promise.all([
      serveNode(app, request, response, client),
      once(response, "close"),
    ]);
    running.add(served);
    void served.finally(() => running.delete(served)).catch(() => {});
  });
  const { listener, authority } = must((await bindAll([address]))[0], "one address");
  const [objects, own] = [coalescedPage(on.commitment), collectMetrics()];
  app.get("/metrics", async (c) => {
    // The page is public, so it has names only for a caller who may read the whole store.
    const grant = await grantOf(on, authorize, c.req.raw).catch((error: unknown) => {
      if (!QuorateError.is(error, "UNAUTHENTICATED") && !QuorateError.is(error, "UNAVAILABLE"))
        throw error;
    });
    const showsNames = grant?.commitment.prefix === on.commitment.prefix;
    const text = (await objects(showsNames)) + (showsNames ? await own.text() : "");
    return c.body(text, 200, { "content-type": own.contentType });
  });
  const clients = new Clients(hostHeapBytes() / 4, () => tokenFile !== undefined, warn);
  const accept = (socket: Socket): void => server.accept(clients.admit(socket), Buffer.alloc(0));
  if (tls !== undefined) tls.onSecure = accept;
  listener.on("connection", () => scheduler.accepted());
  listener.on("connection", (socket) => (tls === undefined ? accept(socket) : tls.admit(socket)));
  return {
    url: `${tls === undefined ? "http" : "https"}://${authority}`,
    async close() {
      listener.close();
      stopping.abort();
      own.stop();
      const late = once(AbortSignal.timeout(DRAIN_MS), "abort");
      await Promise.race([Promise.allSettled(running), late]);
      tls?.close();
      for (const { socket } of clients.all) socket.destroySoon();
    },
  };
}

/** Reads a key, because `status` also works on a store that a move has closed. */
function isReady({ commitment }: OnCommitment): Promise<boolean> {
  const read = { kind: "range", key: utf8("quorate/ready") } as const;
  return commitment.keyspace.call(read, { timeoutMs: 2_000 }).then(
    () => true,
    // The backend's user may be confined to some namespaces.
    (error: unknown) => QuorateError.is(error, "PERMISSION_DENIED"),
  );
}
