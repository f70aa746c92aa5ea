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
 * - I4 The application's proxy is never bypassed without an error. A package's proxy agent is refused,
 *   because I3 cannot hold for it. Only `global-agent`, which has no such settings, is used.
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
import { proxyError, unlessDirect } from "./proxy-error.ts";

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

/** Recognises the agent of the package `global-agent`. */
function isOfGlobalAgent(agent: object): boolean {
  return "mustUrlUseProxy" in agent;
}

/** `global-agent` passes the requests that it does not proxy to its `fallbackAgent`. */
function proxyEnvOf(agent: object): http.ProxyEnv | undefined {
  const { options, fallbackAgent } = agent as {
    options?: http.AgentOptions;
    fallbackAgent?: object;
  };
  return fallbackAgent === undefined ? options?.proxyEnv : proxyEnvOf(fallbackAgent);
}

/** Node ignores a proxy of another kind, such as SOCKS. */
function nodeProxyError(url: string, agent: object): Error | undefined {
  // Agents that extend `agent-base` have a `connect` method, and those of `hpagent` have a `proxy`.
  // Older ones do not extend Node's agent, and so have no `getName`.
  if (
    !isOfGlobalAgent(agent) &&
    ("connect" in agent || Reflect.get(agent, "proxy") || !("getName" in agent))
  )
    return unlessDirect(url, (name) => process.env[name], {
      what: "cannot use the proxy agent that a package has made the global agent",
      remedy: "Set the proxy with HTTPS_PROXY and NODE_USE_ENV_PROXY=1 instead.",
    });
  const env = proxyEnvOf(agent);
  if (env === undefined) return undefined;
  return proxyError(url, {
    names: [url.startsWith("https:") ? "HTTPS_PROXY" : "HTTP_PROXY"],
    read: (name) => env[name.toLowerCase()] || env[name],
    usable: /^https?:\/\//,
    problem: "does not begin with http:// or https://",
  });
}

/**
 * `url` must not contain credentials, because an error may quote it. Throws CONFIG on an old Bun,
 * or if the application's proxy is of a kind that it cannot use.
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
  const atStart = nodeProxyError(url, client.globalAgent);
  if (atStart !== undefined) throw atStart;
  // Some firewalls refuse a request without a user agent.
  const headers = { ...given, "accept-encoding": "identity", "user-agent": "quorate" };
  return (body, signal) =>
    new Promise((resolve, reject) => {
      // The application can set a proxy at any time.
      const unusable = nodeProxyError(url, client.globalAgent);
      if (unusable !== undefined) return reject(httpFault(unusable, true));
      const usesProxyAgent = isOfGlobalAgent(client.globalAgent);
      const agent = usesProxyAgent ? client.globalAgent : agentOf(client);
      // This timeout replaces the agent's shorter one while a tunnel opens.
      const options = { method: "POST", headers, agent, timeout: CONNECT_MS };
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
        // A proxy agent hands over its tunnel before the TLS handshake has ended.
        const isInHandshake =
          usesProxyAgent && client === https && Reflect.get(socket, "secureConnecting") === true;
        if (request.reusedSocket || !(socket.connecting || isInHandshake)) return onConnected();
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
