/** Simulates the model's API and the customers' webhook endpoints, and records what they receive. */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../test/support/free-ports.ts";
import { Prompt, Webhook } from "./protocol.ts";

/** The model refuses a chunk with this text. */
export const REFUSED_TEXT = "This chunk is refused.";
/** In each cycle, the model is overloaded for a while, and each endpoint is down for a while. */
const CYCLE_MS = 5_000;
const OVERLOAD_MS = 500;
const DOWN_MS = 2_000;

export interface Call {
  readonly document: string;
  readonly atMs: number;
}

export class OutsideServices {
  /** Every call of the model, in the order of arrival. */
  readonly calls: Call[] = [];
  /** The webhooks of each customer, in the order of their first arrival. */
  readonly received = new Map<string, Set<string>>();
  readonly counts = { modelOverloaded: 0, endpointDown: 0 };
  readonly #downOffsetsMs = new Map<string, number>();
  readonly #server = createServer((request, response) => {
    json(request).then(
      (body) =>
        request.url === "/model" ? this.#complete(body, response) : this.#receive(body, response),
      // A killed process leaves an incomplete request.
      () => response.destroy(),
    );
  });

  /** Returns the environment variables with the URLs. */
  async listen(): Promise<Record<string, string>> {
    const port = await freePort();
    await once(this.#server.listen(port, "127.0.0.1"), "listening");
    const url = `http://127.0.0.1:${port}`;
    return { MODEL: `${url}/model`, ENDPOINTS: `${url}/endpoints` };
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  async #complete(body: unknown, response: ServerResponse): Promise<void> {
    const { document, chunk } = Prompt.parse(body);
    this.calls.push({ document, atMs: performance.now() });
    if (performance.now() % CYCLE_MS < OVERLOAD_MS) {
      this.counts.modelOverloaded++;
      return void response.writeHead(429, { "retry-after": "1" }).end();
    }
    if (chunk === REFUSED_TEXT) return void response.writeHead(422).end();
    await sleep(randomInt(20, 100));
    const summary = chunk.split(" ").slice(0, 2).join(" ");
    response.end(JSON.stringify({ summary, tokens: randomInt(30, 300) }));
  }

  #receive(body: unknown, response: ServerResponse): void {
    const { customer, document, event } = Webhook.parse(body);
    const offsetMs = this.#downOffsetsMs.getOrInsert(customer, randomInt(CYCLE_MS));
    if ((performance.now() + offsetMs) % CYCLE_MS < DOWN_MS) {
      this.counts.endpointDown++;
      return void response.writeHead(503).end();
    }
    this.received.getOrInsert(customer, new Set()).add(`${document} ${event}`);
    response.writeHead(204).end();
  }
}
