/** Runs the three services of docs/guide/choreography.md, each on its own database. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import pg from "pg";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import { Recipe } from "./recipe.ts";

const SERVICES = ["orders", "stock", "payments"] as const;
type Service = (typeof SERVICES)[number];

async function post(url: string, body: string, id = ""): Promise<number> {
  const headers = { "content-type": "application/json", "idempotency-key": id };
  return (await fetch(url, { method: "POST", headers, body })).status;
}

test(
  "[BOX-5] orders complete or are compensated, although every event is delivered three times",
  { skip: postgresMissing, timeout: 120_000 },
  async (t) => {
    using recipe = new Recipe("choreography");
    const server = await startPostgres();
    const urlOf = (database: string): string => server.url.replace(/postgres$/, database);
    const query = async (database: string, sql: string): Promise<unknown[]> => {
      const client = new pg.Client(urlOf(database));
      await client.connect();
      const { rows } = await client
        .query({ text: sql, rowMode: "array" })
        .finally(() => client.end());
      return rows.flat();
    };

    // The services reach each other through this proxy. It sends each event twice at once.
    const ports = new Map<string, number>();
    const events: { readonly body: string; readonly deliver: () => Promise<number> }[] = [];
    const proxy = createServer((request, response) => {
      const [, service = "", path] = (request.url ?? "").split("/");
      const id = String(request.headers["idempotency-key"]);
      void text(request).then(async (body) => {
        const deliver = (): Promise<number> =>
          post(`http://127.0.0.1:${ports.get(service)}/${path}`, body, id);
        events.push({ body, deliver });
        response.writeHead(Math.max(...(await Promise.all([deliver(), deliver()])))).end();
      });
    }).listen(0, "127.0.0.1");
    await once(proxy, "listening");
    const proxyUrl = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const urls = SERVICES.map((name) => [`${name.toUpperCase()}_URL`, `${proxyUrl}/${name}`]);

    const running: ReturnType<Recipe["run"]>[] = [];
    t.after(async () => {
      for (const { child } of running) child.kill("SIGKILL");
      proxy.close();
      await server.stop();
    });
    for (const name of SERVICES) {
      await query("postgres", `create database ${name}`);
      ports.set(name, await freePort());
      const env = { DATABASE_URL: urlOf(name), PORT: String(ports.get(name)) };
      running.push(recipe.run(`${name}.ts`, { ...env, ...Object.fromEntries(urls) }));
    }
    for (const each of running) await each.waitForOutput("listening");

    const books = async (): Promise<Record<Service, unknown[]>> => ({
      orders: await query("orders", "select state from orders order by id"),
      stock: await query("stock", "select units from stock"),
      payments: await query("payments", "select cents from accounts"),
    });
    /** Places an order twice, and returns the events that it caused. */
    const place = async (id: string, units: number, cents: number): Promise<string[]> => {
      const first = events.length;
      const order = JSON.stringify({ id, item: "lamp", units, customer: "ann", cents });
      const url = `http://127.0.0.1:${ports.get("orders")}/orders`;
      assert.deepEqual([await post(url, order), await post(url, order)], [202, 202]);
      await until(
        async () => !(await query("orders", "select state from orders")).includes("pending"),
        () => `order ${id} has not ended: ${running.map((each) => each.output()).join("")}`,
      );
      return events.slice(first).map(({ body }) => (JSON.parse(body) as { type: string }).type);
    };

    assert.deepEqual(await place("1", 2, 300), ["placed", "reserved", "paid"]);
    assert.deepEqual(await books(), { orders: ["confirmed"], stock: [3], payments: [700] });
    assert.deepEqual(await place("2", 1, 900), ["placed", "reserved", "declined", "released"]);
    assert.deepEqual(await place("3", 4, 100), ["placed", "sold-out"]);
    const expected = {
      orders: ["confirmed", "cancelled", "cancelled"],
      stock: [3],
      payments: [700],
    };
    assert.deepEqual(await books(), expected);

    // Late duplicates, in the wrong order.
    for (const { deliver } of events.toReversed()) assert.equal(await deliver(), 204);
    assert.deepEqual(await books(), expected);
  },
);
