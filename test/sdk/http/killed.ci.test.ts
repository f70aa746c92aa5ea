/** Kills a process after its handler has had an effect but before the response is stored. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once as event } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { idempotentFetch } from "../../../src/sdk/http/fetch.ts";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { servers } from "./servers.ts";

const program = join(import.meta.dirname, "payment-program.js");

test("[HTT-12] after a process is killed, the retry has the same effectKey, so the receiver charges once", async () => {
  const store = await startServer({ listen: "127.0.0.1:0" });
  /** The number of charge requests received for each idempotency key. */
  const charged = new Map<string, number>();
  const receiver = createServer((request, response) => {
    const key = String(request.headers["idempotency-key"]);
    charged.set(key, (charged.get(key) ?? 0) + 1);
    response.end();
  }).listen(0, "127.0.0.1");
  await event(receiver, "listening");
  const receiverUrl = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`;
  const q = await connect(store.url);
  const killed = fork(program, [store.url, receiverUrl]);
  try {
    const [url] = (await event(killed, "message")) as [string];
    const request = { method: "POST", body: "{}", headers: { "content-type": "application/json" } };
    const lost = idempotentFetch(url, request, { key: "order-1", retry: { attempts: 1 } });
    const failed = assert.rejects(lost);
    assert.deepEqual((await event(killed, "message"))[0], "charged");
    killed.kill("SIGKILL");
    await failed;

    const options = { keepMs: 86_400_000, onUnknown: "rerun", claimMs: 1_000 } as const;
    const handler = async ({ effectKey, attempt }: { effectKey: string; attempt: number }) => {
      await fetch(receiverUrl, { method: "POST", headers: { "idempotency-key": effectKey } });
      return { status: 201, body: { attempt } };
    };
    const next = await servers["express"]?.(q.once("payments", options), handler);
    assert.ok(next !== undefined);
    await using _next = next;
    const response = await idempotentFetch(next.url, request, { key: "order-1" });
    assert.deepEqual([response.status, await response.json()], [201, { attempt: 2 }]);
    assert.deepEqual([...charged.values()], [2], "one key, so one charge");
  } finally {
    killed.kill("SIGKILL");
    receiver.close();
    await q.close();
    await store.close();
  }
});
