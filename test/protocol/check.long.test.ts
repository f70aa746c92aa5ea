/** Sends a check before each write of the conformance cases, and compares it with the real result. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { calls } from "../../src/protocol/calls.ts";
import { CASES } from "../../src/protocol/conformance/cases.ts";
import { runCase } from "../../src/protocol/conformance/run.ts";
import { protocolHandler } from "../../src/protocol/index.ts";
import { connect } from "../../src/sdk/index.ts";

const CHECKED = calls
  .filter(({ method }) => method.access === "write" && !method.waits)
  .map(({ kind, name }) => `${kind}/${name}`);

async function reasonOf(response: Response): Promise<string> {
  const { reason, code } = (await response.clone().json()) as Record<string, string>;
  return reason ?? code ?? "ok";
}

describe("a check foretells each refusal, and changes no result", { concurrency: 4 }, () => {
  for (const [kind, { cases }] of Object.entries(CASES).filter(([name]) => name !== "grammar"))
    test(`[HIS-60] ${kind}`, async () => {
      await using q = await connect("memory:");
      const { fetch } = protocolHandler(q, { authorize: () => ({ access: "write" }) });
      const wrong: string[] = [];
      for (const each of cases) {
        // These results change with time, and so between the check and the call.
        const polled = each.steps.filter(({ eventually }) => eventually).map(({ post }) => post);
        const send = async (path: string, init: RequestInit): Promise<Response> => {
          const [method = "", query] = path.slice("v1/".length).split("?");
          const request = new Request(`http://localhost/${path}`, init);
          if (
            !CHECKED.includes(method) ||
            polled.includes(method) ||
            request.headers.has("idempotency-key")
          )
            return await fetch(request);
          const body = `{"method":"${method}","input":${init.body as string}}`;
          const check = new Request(`http://localhost/v1/check?${query}`, { ...init, body });
          const [foretold, response] = [await reasonOf(await fetch(check)), await fetch(request)];
          const real = await reasonOf(response);
          if (foretold !== real) wrong.push(`${method}: ${foretold}, but ${real}`);
          return response;
        };
        assert.deepEqual(await runCase({ send, q }, each), { is: "passed" });
      }
      assert.deepEqual(wrong, []);
    });
});

test("[HIS-60] a check needs write access, and stays in its namespace", async () => {
  await using q = await connect("memory:");
  await q.lock("a").acquire();
  const body = JSON.stringify({ method: "lock/revoke", input: { name: "a", reason: "stuck" } });
  const init = { method: "POST", headers: { "content-type": "application/json" }, body };
  for (const [permission, reason] of [
    [{ access: "write" }, "not-revocable"],
    [{ access: "write", namespace: "acme" }, "free"],
    [{ access: "read" }, "PERMISSION_DENIED"],
  ] as const) {
    const { fetch } = protocolHandler(q, { authorize: () => permission });
    assert.equal(
      await reasonOf(await fetch(new Request("http://localhost/v1/check", init))),
      reason,
    );
  }
});
