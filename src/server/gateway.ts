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
import { readFileSync } from "node:fs";
import { createServer, type RequestListener, type Server } from "node:http";
import { createServer as createSecureServer } from "node:https";
import type { Socket } from "node:net";
import type { SecureContextOptions } from "node:tls";
import { utf8 } from "../base/bytes.ts";
import { fail, QuorateError } from "../base/errors.ts";
import { isLoopback } from "../base/ports/network.ts";
import { must } from "../base/assert.ts";
import { withPages } from "../console/pages.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { grantOf, type Permission } from "../protocol/access.ts";
import { createApp, type SharedOptions } from "../protocol/app.ts";
import { parseBasePath, withoutBasePath } from "../protocol/base-path.ts";
import { refuseForeignName } from "../protocol/browsers.ts";
import type { RequestHead } from "../protocol/exchange.ts";
import { serveNode } from "../protocol/node.ts";
import { collectMetrics } from "../sdk/metrics/index.ts";
import { objectsPage } from "../sdk/metrics/objects.ts";
import { requireGuarantee } from "../mechanisms/kit/object.ts";
import { DRAIN_MS } from "../store/service/acceptor.ts";
import { addressNeedingAuth, bindAll, parseListen } from "./net/addresses.ts";
import { authorizeByFile, versionOf } from "./token-file.ts";

export interface GatewayOptions extends SharedOptions {
  /** `HOST:PORT`. Port 0 picks a free port. */
  readonly listen: string;
  /** A JSON file of bearer tokens. Without it, every caller may write. */
  readonly tokenFile?: string | undefined;
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  readonly insecureBind?: boolean | undefined;
  readonly warn: (message: string) => void;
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
  const { tokenFile, certFile, allowOrigins = [], warn } = options;
  const address = parseListen(options.listen);
  const basePath = parseBasePath(options.basePath);
  const tls = certFile === undefined ? undefined : { mutual: false };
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
    grant: (request) => grantOf(on, authorize, request, options.meshes),
    stopping: stopping.signal,
    logger: { warn },
  });
  withPages(app);
  app.get("/livez", (c) => c.text("ok"));
  app.get("/readyz", async (c) => ((await isReady(on)) ? c.text("ok") : c.text("not ready", 503)));

  const running = new Set<Promise<unknown>>();
  const server = httpServer(options, (request, response) => {
    request.url = withoutBasePath(request.url, basePath);
    const served = Promise.all([serveNode(app, request, response), once(response, "close")]);
    running.add(served);
    void served.finally(() => running.delete(served)).catch(() => {});
  });
  const { listener, authority } = must((await bindAll([address]))[0], "one address");
  const [objects, own] = [objectsPage(on.commitment), collectMetrics()];
  app.get("/metrics", async (c) => {
    // The page is public, so it has names only for a caller who may read the whole store.
    const grant = await grantOf(on, authorize, c.req.raw).catch((error: unknown) => {
      if (!QuorateError.is(error, "UNAUTHENTICATED")) throw error;
    });
    const showsNames = grant?.commitment.prefix === on.commitment.prefix;
    const text = (await objects(showsNames)) + (showsNames ? await own.text() : "");
    return c.body(text, 200, { "content-type": own.contentType });
  });
  const sockets = new Set<Socket>();
  listener.on("connection", (socket) => {
    sockets.add(socket.once("close", () => sockets.delete(socket)));
    server.emit("connection", socket);
  });
  // A server that does not listen itself arms its timeouts only on this event.
  server.emit("listening");
  // Deno destroys each connection after one response, unless its server seems to listen.
  Object.defineProperty(server, "listening", { value: true });
  return {
    url: `${tls === undefined ? "http" : "https"}://${authority}`,
    async close() {
      listener.close();
      stopping.abort();
      own.stop();
      const late = once(AbortSignal.timeout(DRAIN_MS), "abort");
      await Promise.race([Promise.allSettled(running), late]);
      server.close();
      for (const socket of sockets) socket.destroySoon();
    },
  };
}

function httpServer({ certFile, keyFile, warn }: GatewayOptions, serve: RequestListener): Server {
  const settings = { keepAliveTimeout: KEEP_ALIVE_MS };
  if (certFile === undefined && keyFile === undefined) return createServer(settings, serve);
  const paths = [certFile ?? "", keyFile ?? ""] as const;
  const read = (): SecureContextOptions => ({
    cert: readFileSync(paths[0]),
    key: readFileSync(paths[1]),
  });
  let version = paths.map(versionOf).join();
  try {
    const server = createSecureServer({ ...settings, ...read() }, serve);
    return server.prependListener("connection", () => {
      const before = version;
      version = paths.map(versionOf).join();
      try {
        if (version !== before) server.setSecureContext(read());
      } catch (error) {
        warn(
          `certificates not renewed, still using the previous ones: ${(error as Error).message}`,
        );
      }
    });
  } catch (error) {
    const what = `the certificate or its key cannot be used: ${(error as Error).message}`;
    const remedy = "Give --cert-file and --key-file, both in PEM format.";
    throw fail("CONFIG", { object: "TLS", what, remedy }, error);
  }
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
