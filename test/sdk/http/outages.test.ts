/** Tests the middleware while its backend fails, under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fenced, idempotent, waitInLine } from "../../../src/sdk/http/fetch.ts";
import { virtual } from "../../../src/testing/index.ts";
import { faultyConnection } from "../../mechanisms/faulty-connection.ts";

const ONCE = { keepMs: 86_400_000, onUnknown: "rerun", inFlight: "reject" } as const;
const SCOPE = { scope: () => "ann" };

function post(): Request {
  const headers = { "idempotency-key": "k", "fencing-token": "1;holder=ann" };
  return new Request("http://shop/payments", { method: "POST", headers });
}

test("[HTT-18] the client gets the response of its handler, although another process took over the key", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  let runs = 0;
  const slow = idempotent(faulty.q.once("payments", ONCE), SCOPE, async () => {
    runs++;
    faulty.refuse("UNAVAILABLE");
    await world.clock.sleep(120_000);
    const other = idempotent(world.q.once("payments", ONCE), SCOPE, async () => {
      await world.clock.sleep(10_000);
      return new Response(null, { status: 202 });
    });
    void other(post());
    await world.clock.sleep(1_000);
    faulty.heal();
    return new Response(null, { status: 201 });
  });
  const response = await world.clock.runUntil(slow(post()));
  assert.deepEqual([response.status, runs], [201, 1]);
});

test("[HTT-11] a full store gives 503 with Retry-After, and the handler does not run", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const { q } = faulty;
  const handler = (): never => assert.fail("the handler ran");
  faulty.refuse("QUOTA");
  for (const route of [
    idempotent(q.once("payments", ONCE), SCOPE, handler),
    fenced({ guard: () => q.guard("report") }, handler),
    waitInLine(
      q.waitingRoom("shop", { admit: "1/s", inside: 1 }),
      { visitor: () => "ann" },
      handler,
    ),
  ]) {
    const { status, headers } = await route(post());
    assert.deepEqual([status, headers.has("retry-after")], [503, true]);
  }
});
