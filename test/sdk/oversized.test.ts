/** Input far beyond a limit is refused at once, with a short message. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { protocolHandler } from "../../src/protocol/index.ts";
import { connect } from "../../src/sdk/index.ts";

const PROGRAM = `
  const { connect } = await import("quorate");
  const q = await connect("memory:");
  let doubled = [1];
  for (let level = 0; level < 40; level++) doubled = [doubled, doubled];
  const repeated = Array(10_000).fill("x".repeat(1_000_000));
  for (const value of [{ file: Buffer.alloc(20_000_000) }, doubled, repeated])
    for (const call of [q.queue("j").add(value), q.topic("t").publish(value), q.saga("s").start(value)])
      console.log(await call.catch(({ code }) => code));
  await q.close();`;

test("[BIG-VALUE] a huge value is refused within a small heap", async () => {
  const args = ["--max-old-space-size=128", "--input-type=module", "--eval", PROGRAM];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  assert.equal(stdout, "TOO_LARGE\n".repeat(9));
});

test("[BIG-NAME] the SDK and the protocol have one limit for names", async () => {
  await using q = await connect("memory:");
  const { fetch } = protocolHandler(q, { authorize: () => ({ access: "write" }) });
  const addByHttp = async (name: string): Promise<number> => {
    const headers = { "content-type": "application/json" };
    const init = { method: "POST", headers, body: JSON.stringify({ name }) };
    return (await fetch(new Request("http://x/v1/queue/add", init))).status;
  };
  const longest = "n".repeat(4_096);
  assert.equal((await q.queue(longest).add(1)).ok, true);
  assert.equal(await addByHttp(longest), 200);

  assert.equal(await addByHttp(`${longest}n`), 400);
  for (const name of [`${longest}n`, "n".repeat(10_000_000)])
    assert.throws(() => q.queue(name), { code: "TOO_LARGE", message: /^.{0,300}$/ });
});
