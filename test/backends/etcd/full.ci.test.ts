/** Tests the etcd backend against a real etcd that runs out of space. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { etcdctlMissing, startEtcd } from "./etcd-process.ts";
import { etcdctl } from "./etcdctl.ts";

const OPTIONS = { timeout: 120_000, skip: etcdctlMissing };

test("[FULL-9] a full etcd is reported, loses no job, and resumes work", OPTIONS, async (t) => {
  const server = await startEtcd(["etcd", `--quota-backend-bytes=${40 << 20}`]);
  t.after(() => server.stop());
  const url = `etcd://${server.endpoint}`;
  const warnings: string[] = [];
  const logger = { warn: (line: string) => void warnings.push(line) };
  await using producer = await connect(url, { logger });
  for (let job = 0; job < 20; job++) await producer.queue("jobs").add(job);
  // With concurrent writers, etcd applies some of the writes for which it reports the error.
  const fill = async (key: string): Promise<void> => {
    for (let puts = 0; puts < 200; puts++) await producer.kv.put(key, "v".repeat(1 << 20));
  };
  const full = { code: "QUOTA", outcome: "indefinite", message: /--auto-compaction-retention/ };
  await Promise.all(["a", "b", "c", "d"].map((key) => assert.rejects(fill(key), full)));
  await assert.rejects(producer.queue("jobs").add("refused"), { code: "QUOTA" });
  assert.equal(warnings.length, 0);

  await using q = await connect(url, { logger });
  const [stop, done] = [new AbortController(), new Set<unknown>()];
  const worker = q
    .queue("jobs")
    .work(({ payload }) => void done.add(payload), { signal: stop.signal });
  const isLogged = (pattern: RegExp): boolean => warnings.some((line) => pattern.test(line));
  await until(
    () => isLogged(/has never compacted/) && isLogged(/QUOTA/),
    () => warnings.join("\n"),
  );

  const { revision } = await q.kv.range("none");
  for (const command of [["compact", "--physical", `${revision}`], ["defrag"], ["alarm", "disarm"]])
    assert.equal((await etcdctl(server.endpoint, command)).code, 0);
  await until(
    () => done.size === 20,
    () => `${done.size} jobs are done`,
  );
  stop.abort();
  await worker.done;
  assert.equal((await q.queue("jobs").explain()).ready, 0);
});
