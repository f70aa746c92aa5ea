/** Tests locks across real processes, against a resource that checks fencing tokens. */
import assert from "node:assert/strict";
import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { afterEach, describe, test } from "node:test";
import { QuorateError } from "../../../../src/base/errors.ts";
import { isLong } from "../../../support/effort.ts";
import { connect, guard } from "../../../../src/sdk/index.ts";
import { startServer } from "../../../../src/server/index.ts";
import { until } from "../../../support/until.ts";
import type { FromContender } from "./messages.ts";

const ACQUISITIONS = isLong ? 10_000 : 1_500;
const PROCESSES = 8;
const CONTENDERS = 8;

describe("locks", { timeout: 720_000 }, () => {
  const children: ChildProcess[] = [];
  afterEach(() => {
    for (const child of children.splice(0)) child.kill("SIGKILL");
  });

  function contender(url: string, contenders: number, ttlMs: number, mode: string): ChildProcess {
    const child = fork(join(import.meta.dirname, "contender.js"), [
      url,
      String(contenders),
      String(ttlMs),
      mode,
    ]);
    children.push(child);
    return child;
  }

  test(`[SEL-10] [SEL-11] ${ACQUISITIONS} acquisitions by 64 contenders in 8 processes are exclusive, fair and in token order`, async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    const resource = guard("resource");
    const served = new Map<string, number>();
    let inside: string | undefined;
    let count = 0;
    const faults: string[] = [];
    // Processes start at different times. The lock stays held until all contenders are queued.
    const q = await connect(server.url);
    const first = await q.lock("contended").acquire();
    const ended = Array.from({ length: PROCESSES }, async () => {
      const child = contender(server.url, CONTENDERS, 10_000, "loop");
      child.on("message", ({ id, kind, token, holder }: FromContender) => {
        if (kind === "enter") {
          if (inside !== undefined) faults.push(`${holder} entered while ${inside} was inside`);
          inside = holder;
          try {
            resource.admit(token, holder);
          } catch (error) {
            faults.push(String(error));
          }
          served.set(holder, (served.get(holder) ?? 0) + 1);
          count++;
        } else {
          if (inside !== holder) faults.push(`${holder} left, but ${inside} was inside`);
          inside = undefined;
        }
        child.send({ id, more: count < ACQUISITIONS });
      });
      const [code] = (await once(child, "exit")) as [number];
      assert.equal(code, 0);
    });
    await until(
      async () => (await q.lock("contended").explain()).waiting === PROCESSES * CONTENDERS,
      () => "not all contenders are queued",
    );
    const from = performance.now();
    await first.release();
    await q.close();
    await Promise.all(ended);
    t.diagnostic(
      `${count} acquisitions, ${((performance.now() - from) / count).toFixed(2)} ms each`,
    );
    assert.deepEqual(faults, []);
    assert.ok(count >= ACQUISITIONS);
    assert.equal(served.size, PROCESSES * CONTENDERS);
    // The contenders take turns, so their counts must be similar.
    const counts = [...served.values()];
    assert.ok(Math.max(...counts) <= 2 * Math.min(...counts) + 8, counts.join(" "));
    await server.close();
  });

  test("[SEL-24] [SES-4] a holder paused past its lease finds its signal aborted, and its late write is refused", async () => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    const resource = guard("resource");
    const child = contender(server.url, 1, 1_000, "hold");
    const next = async (): Promise<FromContender> => {
      const [message] = (await once(child, "message")) as [FromContender];
      return message;
    };
    const entered = await next();
    resource.admit(entered.token, entered.holder);
    child.send({ id: entered.id, more: true });
    child.kill("SIGSTOP");
    const q = await connect(server.url, { service: "second" });
    const held = await q.lock("contended").acquire();
    assert.ok(held.token > entered.token);
    resource.admit(held.token, "second");
    const late = next();
    child.kill("SIGUSR2");
    child.kill("SIGCONT");
    const found = await late;
    assert.equal(found.aborted, true);
    assert.ok(found.code === "LOST" || found.code === "EXPIRED", found.code);
    assert.throws(
      () => resource.admit(found.token, found.holder),
      (error: unknown) => {
        assert.ok(QuorateError.is(error, "STALE_TOKEN"));
        assert.equal(error.holder, "second");
        return true;
      },
    );
    child.kill("SIGKILL");
    await held.release();
    await q.close();
    await server.close();
  });
});
