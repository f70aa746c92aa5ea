import assert from "node:assert/strict";
import { test } from "node:test";
import { postgresMissing, startPostgres } from "../backends/postgres/postgres-process.ts";
import { isLong } from "../support/effort.ts";
import { fuzz } from "./fuzz.ts";
import { gatewayWithTokens, type Secured, serverWithUsers } from "./secured.ts";

const TITLE =
  "[PRO-6] [PRO-9] [PRO-10] generated requests cause no bug and stay within their permission";

async function check(secured: Secured, count: number): Promise<string> {
  const statuses = await fuzz(secured, count);
  for (const status of [200, 400, 403])
    assert.ok((statuses[status] ?? 0) > count / 20, `few requests got ${status}`);
  return JSON.stringify(statuses);
}

test(`${TITLE}, on a server with users`, async (t) => {
  await using secured = await serverWithUsers();
  t.diagnostic(await check(secured, isLong ? 20_000 : 1_500));
});

test(`${TITLE}, over PostgreSQL`, { skip: postgresMissing }, async (t) => {
  const postgres = await startPostgres();
  t.after(() => postgres.stop());
  await using secured = await gatewayWithTokens({ backend: postgres.url });
  t.diagnostic(await check(secured, isLong ? 3_000 : 400));
});
