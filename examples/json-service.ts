/** A JSON-over-HTTP server on a free port. The examples use it to simulate external services. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

export interface JsonService {
  readonly url: string;
  readonly close: () => Promise<void>;
}

/** Starts a server that responds with the result of `handle`. Incomplete requests are ignored. */
export async function startJsonService(
  handle: (path: string, body: unknown) => unknown,
): Promise<JsonService> {
  const server = createServer((request, response) => {
    const respond = (body: string): void => {
      const result = handle(request.url ?? "", body === "" ? undefined : JSON.parse(body));
      response.end(JSON.stringify(result));
    };
    text(request).then(respond, () => {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    close: async () => server.close().closeAllConnections(),
  };
}
