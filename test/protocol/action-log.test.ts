/** Tests the log of operators' actions in a mounted handler. `cases.ci.test.ts` covers every method. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { definitionId } from "../../src/mechanisms/kit/records/stored-policy.ts";
import { TRAFFIC } from "../../src/protocol/action-log.ts";
import { calls } from "../../src/protocol/calls.ts";
import { protocolHandler } from "../../src/protocol/index.ts";
import { connect, type Logger, type OnCommitment } from "../../src/sdk/index.ts";
import { losingReplies, wrapped } from "../support/wrapped.ts";

/** Each new method that writes belongs here, or in `TRAFFIC` if producers or workers call it all the time. */
const ADMINISTRATIVE =
  `addTo backfill cancel cancelAll clearOverride compensate create delete deleteAll
  deleteGroup deleteJob deleteVersion discard drain flush merge move override pause redrive reset resolve
  restock resume retry retryAll revoke rollback runNow set setPolicy signal skip split stock trim undrain
  unpin withdraw`.split(/\s+/);

const maskKey = (key: readonly string[]): string => `[redacted] ${definitionId(key).slice(-3)}`;

function poster(on: OnCommitment) {
  const { fetch } = protocolHandler(on, {
    authorize: () => ({ access: "write", namespace: "acme", user: "ann" }),
  });
  return (path: string, body: object, more?: object) => {
    const headers = { "content-type": "application/json", ...more };
    return fetch(
      new Request(`http://localhost/v1/${path}`, {
        method: "POST",
        headers,
        body: JSON.stringify(body),
      }),
    );
  };
}

test("[HIS-50] each method that writes is either traffic or administrative", () => {
  const writes = calls.filter(({ method }) => method.access === "write");
  assert.deepEqual(
    Object.entries(TRAFFIC)
      .flatMap(([kind, names]) => names.map((name) => `${kind}/${name}`))
      .toSorted(),
    writes
      .filter(({ name }) => !ADMINISTRATIVE.includes(name))
      .map(({ kind, name }) => `${kind}/${name}`)
      .toSorted(),
  );
});

test("[HIS-51] an action has its user, object, namespace and outcome as fields, and no payload", async () => {
  const logged: object[] = [];
  const child = (fields: object): Logger => ({ warn: () => {}, info: () => logged.push(fields) });
  await using q = await connect("memory:", { logger: { warn: () => {}, child } });
  const [post, name] = [poster(q), "a"];
  await post("queue/add", { name, id: "1", payload: "sesame" }, { "quorate-console": "1" });
  await post("queue/get", { name, id: "1" }, { "quorate-console": "1" });
  for (const _ of [1, 2])
    await post("queue/cancelAll", { name, state: "ready" }, { "idempotency-key": "k" });
  await post("queue/retry?namespace=eu", { name, id: "2" });
  await post("limit/allow", { name, key: "sesame", rate: "1/h" });
  for (const key of ["sesame", ["sesame", 2]])
    await post("limit/reset", { name, key, rate: "1/h" });
  await post("queue/override", { name, concurrency: 1, perTenant: { rate: "5/s" } });
  await q.namespace("acme").queue("b").add(1, { id: "order-42" });
  for (const _ of [1, 2]) await post("queue/cancel", { name: "b", id: "#1" });
  await post("schedule/addTo", { name, queue: "a", payload: "sesame", cron: "sesame" });
  await poster(
    wrapped(
      q,
      losingReplies(() => true),
    ),
  )("queue/pause", { name });
  assert.deepEqual(
    logged,
    [
      { action: "add", id: "1" },
      { action: "cancelAll", state: "ready", count: 1 },
      { action: "retry", id: "2", namespace: "acme/eu", outcome: "refused", reason: "not-found" },
      { action: "reset", object: "limit a", key: maskKey(["sesame"]) },
      {
        action: "reset",
        object: "limit a",
        key: maskKey(["sesame", "2"]),
        outcome: "refused",
        reason: "not-found",
      },
      { action: "override", concurrency: 1, "perTenant.rate": "5/s" },
      { action: "cancel", object: "queue b", id: "order-42", number: "#1" },
      { action: "cancel", object: "queue b", id: "#1", outcome: "refused", reason: "not-found" },
      { action: "addTo", object: "schedule a", outcome: "failed", reason: "INVALID" },
      { action: "pause", outcome: "unknown", reason: "UNAVAILABLE" },
    ].map((own) => ({ user: "ann", object: "queue a", namespace: "acme", outcome: "ok", ...own })),
  );
});

test("[HIS-51] a name cannot forge a line, and a logger that throws fails no call", async () => {
  const lines: string[] = [];
  const warn = (line: string): void => (lines.push(line), assert.fail("the disk is full"));
  await using q = await connect("memory:", { logger: { warn } });
  assert.equal((await poster(q)("queue/pause", { name: 'a"\nuser=bob\u009b' })).status, 200);
  assert.deepEqual(lines, [
    'operator: user=ann action=pause object="queue a\\"\\nuser=bob\ufffd" namespace=acme outcome=ok',
  ]);
});
