/** A script of another origin can read only the headers that a response exposes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { post, servers } from "./servers.ts";

const OWN = /^(ratelimit|retry-after|idempotent-)/;

function assertExposed(response: Response, expected: string): void {
  const exposed = response.headers.get("access-control-expose-headers") ?? "";
  const names = exposed.toLowerCase().split(/,\s*/);
  assert.ok(names.includes(expected), `${expected} is not in "${exposed}"`);
  for (const name of response.headers.keys())
    assert.ok(!OWN.test(name) || names.includes(name), name);
}

for (const [name, serve] of Object.entries(servers))
  test(`[HTT-21] ${name} exposes the headers of the middleware`, async () => {
    await using q = await connect("memory:");
    const once = q.once("payments", { keepMs: 60_000, onUnknown: "rerun" });
    const limit = q.limit("api", { rate: "2/h", onOutage: "closed" });
    let status = 201;
    await using server = await serve(once, () => ({ status }), limit);
    assertExposed(await post(server, { key: "a" }), "ratelimit");
    assertExposed(await post(server, { key: "a" }), "idempotent-replayed");
    status = 500;
    assertExposed(await post(server, { key: "b" }), "idempotent-outcome");
    assertExposed(await post(server, { key: "c" }), "retry-after");
  });
