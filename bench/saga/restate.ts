/**
 * Restate's side. It uses a plain service, which is faster than a workflow, because a run has no id
 * to deduplicate. The callers share one HTTP/2 connection, which takes less CPU than `fetch`.
 */
import assert from "node:assert/strict";
import { connect } from "node:http2";
import { json } from "node:stream/consumers";
import { type Context, serve, service } from "@restatedev/restate-sdk";
import { freePort } from "../../test/support/free-ports.ts";
import type { Product, ProductContext } from "./product.ts";

const JSON_TYPE = { "content-type": "application/json" };

/** `url` has the URLs of the ingress and of the admin API, separated by a space. */
export async function open({ url, step }: ProductContext): Promise<Product> {
  const [ingress = "", admin = ""] = url.split(" ");
  const run = async (context: Context, input: number): Promise<number> => {
    const reserved = await context.run("reserve", () => step(input));
    const charged = await context.run("charge", () => step(reserved));
    return await context.run("ship", () => step(charged));
  };
  const services = [service({ name: "bench", handlers: { run } })];
  const port = await serve({ services, port: await freePort(), logger: () => {} });
  const body = JSON.stringify({ uri: `http://127.0.0.1:${port}` });
  const reply = await fetch(`${admin}/deployments`, { method: "POST", headers: JSON_TYPE, body });
  assert.ok(reply.ok, await reply.text());
  const session = connect(ingress);
  const headers = { ":method": "POST", ":path": "/bench/run", ...JSON_TYPE };
  return { run: (input) => json(session.request(headers).end(String(input))) };
}
