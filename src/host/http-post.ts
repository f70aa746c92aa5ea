/**
 * Implements the HTTP port with Node's HTTP/1.1 client and its global agents.
 *
 * Node's `fetch` is no alternative, because it negotiates HTTP/2. There an abort ends only its
 * stream, so each retry would use the same dead connection.
 */
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { type HttpPost, mediaType } from "../base/ports/http.ts";
import { hostClock } from "./clock.ts";
import { httpFault } from "./http-fault.ts";

const CONNECT_MS = 10_000;

/** `url` must not contain credentials, because an error may quote it. */
export function httpPost(url: string, given: Readonly<Record<string, string>>): HttpPost {
  const client = url.startsWith("https:") ? https : http;
  // Some firewalls refuse a request without a user agent.
  const headers = { ...given, "user-agent": "quorate" };
  return (body, signal) =>
    new Promise((resolve, reject) => {
      /** Stays undefined for a connection that existed before, or that a proxy's agent opens. */
      let isConnecting: boolean | undefined;
      const request = client.request(url, { method: "POST", headers, signal }, (response) => {
        const type = mediaType(response.headers["content-type"]);
        resolve({ status: response.statusCode ?? 0, type, body: textOf(response, signal) });
      });
      request.on("socket", (socket) => {
        if (!socket.connecting) return;
        isConnecting = true;
        const cancel = hostClock.after(CONNECT_MS, () =>
          request.destroy(new Error(`no connection within ${CONNECT_MS} ms`)),
        );
        request.on("close", cancel);
        socket.once("encrypted" in socket ? "secureConnect" : "connect", () => {
          isConnecting = false;
          cancel();
        });
      });
      request.on("error", (error) => reject(httpFault(error, isConnecting)));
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
