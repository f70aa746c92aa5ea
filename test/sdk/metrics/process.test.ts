/** Tests the metrics of what a process does itself. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Registry } from "prom-client";
import { connect } from "../../../src/sdk/index.ts";
import { collectMetrics } from "../../../src/sdk/metrics/index.ts";
import { until } from "../../support/until.ts";
import { valueOf } from "./samples.ts";

test("[MON-5] attempts count by outcome, and only a first attempt has a start delay", async () => {
  using metrics = collectMetrics();
  await using q = await connect("memory:");
  const jobs = q.queue("jobs", { retry: { attempts: 2, minMs: 1, maxMs: 1 } });
  await jobs.add("good", { delayMs: 40 });
  await jobs.add("bad");
  jobs.work(({ payload }) => assert.equal(payload, "good"), { onError: () => {} });
  const labels = 'kind="queue",name="jobs"';
  const text = await until(
    async () => {
      const now = await metrics.text();
      return valueOf(now, `quorate_attempt_duration_seconds_count{${labels}}`) === 3 && now;
    },
    () => "three attempts",
  );
  for (const outcome of ["done", "retry", "failed"])
    assert.equal(valueOf(text, `quorate_attempts_total{${labels},outcome="${outcome}"}`), 1);
  assert.equal(valueOf(text, `quorate_start_delay_seconds_count{${labels}}`), 2);
  assert.ok((valueOf(text, `quorate_start_delay_seconds_sum{${labels}}`) ?? 0) >= 0.03);
});

test("[MON-5] the user's registry gets waits, holds and refusals, until the metrics stop", async () => {
  const registry = new Registry();
  using metrics = collectMetrics({ registry });
  await using q = await connect("memory:");
  const lock = q.lock(["orders", 42]);
  await lock.run(() => lock.tryAcquire({ waitMs: 40 }));
  await assert.rejects(lock.acquire({ signal: AbortSignal.abort() }));
  const limit = q.limit("api", { rate: "1/h", onOutage: "open" });
  for (let call = 0; call < 3; call++) await limit.allow("ann");

  const [text, labels] = [await registry.metrics(), 'kind="lock",name="orders/*"'];
  for (const outcome of ["acquired", "refused", "error"])
    assert.equal(valueOf(text, `quorate_acquires_total{${labels},outcome="${outcome}"}`), 1);
  assert.equal(valueOf(text, `quorate_releases_total{${labels},outcome="released"}`), 1);
  for (const name of ["acquire_wait", "hold_duration"])
    assert.ok((valueOf(text, `quorate_${name}_seconds_sum{${labels}}`) ?? 0) >= 0.03, name);
  const refused = 'quorate_limit_decisions_total{kind="limit",name="api",outcome="refused"}';
  assert.equal(valueOf(text, refused), 2);

  metrics.stop();
  await limit.allow("ann");
  assert.equal(valueOf(await metrics.text(), refused), 2);
  assert.deepEqual(registry.getMetricsAsArray(), []);
});

test("[MON-5] a hold whose session ends counts as lost, in a series that began at 0", async () => {
  using metrics = collectMetrics();
  await using q = await connect("memory:");
  const lost = 'quorate_releases_total{kind="lock",name="a",outcome="lost"}';
  await q.lock("a").run(() => {});
  assert.equal(valueOf(await metrics.text(), lost), 0);
  const expire = async (): Promise<void> => (await q.commitment.session()).markExpired();
  await assert.rejects(q.lock("a").run(expire), { code: "LOST" });
  assert.equal(valueOf(await metrics.text(), lost), 1);
});

test("[MON-5] invalid options are INVALID", () => {
  for (const options of [{ objects: {} }, { registry: null }, { prefix: "a" }])
    assert.throws(() => collectMetrics(options as never), { code: "INVALID" });
});
