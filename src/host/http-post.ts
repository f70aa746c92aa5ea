/**
 * Implements the HTTP port with Node's HTTP/1.1 client. Node's `fetch` negotiates HTTP/2. There an
 * abort ends only its stream, so each retry would use the same dead connection. Bun's `fetch` has
 * at most 256 requests in flight, so heartbeats would wait behind watches.
 *
 * Invariants:
 * - I1 A request counts as unsent only until it has an open connection to the server.
 * - I2 An abort ends the request at once, even while a proxy's tunnel is still opening.
 * - I3 Of the global agent's settings, only the proxy applies. Its limit on sockets would make
 *   heartbeats wait behind watches, and its TLS options may be meant for another service.
 */
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import type { Duplex } from "node:stream";
import { fail } from "../base/errors.ts";
import { type HttpPost, IDLE_MS, mediaType } from "../base/ports/http.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { hostClock } from "./clock.ts";
import { fetchPost } from "./fetch-post.ts";
import { httpFault } from "./http-fault.ts";

const CONNECT_MS = 10_000;

/** Maps each global agent to our own. Node replaces the global one when the application sets a proxy. */
const agents = new WeakMap<object, http.Agent>();
/** The socket that an agent has just opened. Behind a proxy, the request gets it only after the handshake. */
let newSocket: Duplex | null | undefined;

function agentOf({ Agent, globalAgent }: typeof http | typeof https): http.Agent {
  const known = agents.get(globalAgent);
  if (known !== undefined) return known;
  const proxyEnv = proxyEnvOf(globalAgent);
  const agent = new Agent({ keepAlive: true, maxSockets: Infinity, timeout: IDLE_MS, proxyEnv });
  const open = agent.createConnection.bind(agent);
  agent.createConnection = (...all) => (newSocket = open(...all));
  agents.set(globalAgent, agent);
  return agent;
}

function proxyEnvOf(agent: http.Agent): http.ProxyEnv | undefined {
  return (agent as { options?: http.AgentOptions }).options?.proxyEnv;
}

/** Node ignores a proxy of another kind, such as SOCKS, and would connect to the server directly. */
function proxyError(url: string, env: http.ProxyEnv | undefined): Error | undefined {
  if (env === undefined) return undefined;
  const { protocol, hostname, port } = new URL(url);
  const [name, defaultPort] = protocol === "https:" ? ["HTTPS_PROXY", 443] : ["HTTP_PROXY", 80];
  const read = (key: string): string => env[key.toLowerCase()] || env[key] || "";
  const direct = ["*", hostname, `${hostname}:${port || defaultPort}`];
  const isDirect = (entry: string): boolean => direct.includes(entry.trim().toLowerCase());
  if (/^(https?:\/\/|$)/.test(read(name)) || read("NO_PROXY").split(",").some(isDirect))
    return undefined;
  return fail("CONFIG", {
    object: `url ${url}`,
    what: `cannot use the proxy in ${name}, whose URL does not begin with http:// or https://`,
    remedy: `Use an HTTP proxy. To connect directly, add ${hostname} to NO_PROXY.`,
  });
}

/**
 * `url` must not contain credentials, because an error may quote it. Throws CONFIG on an old Bun,
 * or if the application's proxy is not an HTTP proxy.
 */
export function httpPost(url: string, given: Readonly<Record<string, string>>): HttpPost {
  // Deno's `node:http` repeats a POST whose connection breaks.
  if ("deno" in process.versions) return fetchPost(url, given);
  const { bun = "" } = process.versions;
  if (/^(0|1\.[0-4])\./.test(bun))
    throw fail("CONFIG", {
      object: `url ${url}`,
      what: `needs a newer HTTP client than that of Bun ${bun}`,
      remedy: "Use Bun 1.5 or later.",
    });
  const client = url.startsWith("https:") ? https : http;
  const atStart = proxyError(url, proxyEnvOf(client.globalAgent));
  if (atStart !== undefined) throw atStart;
  // Some firewalls refuse a request without a user agent.
  const headers = { ...given, "accept-encoding": "identity", "user-agent": "quorate" };
  return (body, signal) =>
    new Promise((resolve, reject) => {
      // The application can set a proxy at any time.
      const unusable = proxyError(url, proxyEnvOf(client.globalAgent));
      if (unusable !== undefined) return reject(httpFault(unusable, true));
      // This timeout replaces the agent's shorter one while a tunnel opens.
      const options = { method: "POST", headers, agent: agentOf(client), timeout: CONNECT_MS };
      newSocket = undefined;
      const request = client.request(url, options, (response) => {
        onConnected();
        const type = mediaType(response.headers["content-type"]);
        resolve({ status: response.statusCode ?? 0, type, body: textOf(response, signal) });
      });
      const ownSocket = newSocket as Duplex | null | undefined;
      let isUnsent = true;
      const end = (error: unknown): void => {
        cancelTimer();
        reject(httpFault(error, isUnsent));
        request.destroy();
        if (isUnsent) ownSocket?.destroy();
      };
      const cancelTimer = hostClock.after(CONNECT_MS, () =>
        end(new Error(`no connection within ${CONNECT_MS} ms`)),
      );
      const onConnected = (): void => {
        isUnsent = false;
        cancelTimer();
      };
      const stopListening = onAbort(signal, () => end(signal.reason));
      request.on("socket", (socket) => {
        if (!socket.connecting) return onConnected();
        socket.once(client === https ? "secureConnect" : "connect", onConnected);
      });
      request.on("error", end).on("close", () => {
        stopListening();
        // A response with status 101 causes neither a callback nor an error.
        reject(httpFault(new Error("the connection closed"), false));
      });
      request.end(body);
    });
}

async function* textOf(response: IncomingMessage, signal: AbortSignal): AsyncGenerator<string> {
  try {
    yield* response.setEncoding("utf8");
  } catch (error) {
    throw httpFault(signal.aborted ? signal.reason : error, false);
  }
}
