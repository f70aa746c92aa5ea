/** A client cannot pass a limit by address by changing its port or the end of its IPv6 address. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { test } from "node:test";
import express from "express";
import { rateLimit } from "../../../src/sdk/http/express.ts";
import * as forFetch from "../../../src/sdk/http/fetch.ts";
import { connect, ipKey } from "../../../src/sdk/index.ts";
import { listen } from "./servers.ts";

test("[HTT-IP] each form of one client's address has one key", () => {
  for (const [key, ...addresses] of [
    ["203.0.113.7", "203.0.113.7", " 203.0.113.7:50001", "::ffff:203.0.113.7", "::FFFF:cb00:7107"],
    ["203.0.113.7", "64:ff9b::203.0.113.7"],
    [
      "2001:db8:1:100::/56",
      "2001:db8:1:1ff::1",
      "[2001:DB8:1:100:0:0:0:2]:443",
      "2001:db8:1:101::",
    ],
    ["2001:db8:1:200::/56", "2001:db8:1:200::1"],
    ["fe80:0:0:0::/56", "fe80::1%eth0"],
    ["0:0:0:0::/56", "::1", "[::1]"],
  ])
    for (const address of addresses) assert.equal(ipKey(address), key, address);
  assert.equal(ipKey("2001:db8:1:1ff::1", { ipv6Prefix: 64 }), "2001:db8:1:1ff::/64");
  assert.equal(ipKey("2001:db8::1", { ipv6Prefix: 128 }), "2001:db8:0:0:0:0:0:1/128");
});

test("[HTT-IP] text that is not one address is refused, because a client could vary it", () => {
  const texts = [
    "",
    "unknown",
    "1.2.3.4, 5.6.7.8",
    "1.2.3.256",
    "01.2.3.4",
    "1::2::3",
    "1:2",
    "::g",
  ];
  for (const address of [undefined, null, ...texts])
    assert.throws(() => ipKey(address), { code: "INVALID" }, String(address));
  assert.throws(() => ipKey("::1", { ipv6Prefix: 0 }), { code: "INVALID" });
});

test("[HTT-IP] behind a proxy, a new port or suffix gets no new quota", async () => {
  await using q = await connect("memory:");
  const logins = q.limit("logins", { rate: "2/min", onOutage: "closed" });
  const app = express()
    .set("trust proxy", 1)
    .use(rateLimit(logins, { key: (request: express.Request) => ipKey(request.ip) }))
    .use((_request, response) => void response.end());
  await using server = await listen(createServer(app));
  for (const address of ["2001:db8:1:1::N", "203.0.113.8:5000N"]) {
    const statuses: number[] = [];
    for (const digit of "123") {
      const headers = { "x-forwarded-for": address.replace("N", digit) };
      statuses.push((await fetch(server.url, { headers })).status);
    }
    assert.deepEqual(statuses, [200, 200, 429], address);
  }
});

test("[HTT-17] a skipped request needs no key, counts nothing and gets no headers", async () => {
  await using q = await connect("memory:");
  const api = q.limit("api", { rate: "1/min", onOutage: "closed" });
  const options = {
    skip: ({ url }: Request) => Promise.resolve(url.endsWith("/health")),
    key: ({ headers }: Request) => ipKey(headers.get("x-real-ip")),
  };
  const limited = forFetch.rateLimit(api, options, () => new Response());
  const send = async (path: string, headers = {}): Promise<unknown> => {
    const response = await limited(new Request(`http://shop${path}`, { headers }));
    return [response.status, response.headers.has("ratelimit")];
  };
  const client = { "x-real-ip": "203.0.113.7" };
  assert.deepEqual(await send("/health"), [200, false]);
  assert.deepEqual(await send("/health", client), [200, false]);
  assert.deepEqual(await send("/", client), [200, true]);
  assert.deepEqual(await send("/", client), [429, true]);
});
