/** Tests `npm run bench` on a machine that lacks the external programs it needs. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { before, test } from "node:test";
import { fileURLToPath } from "node:url";

const RUN = fileURLToPath(new URL("../../../bench/run.js", import.meta.url));
const BUILD = fileURLToPath(new URL("../../../tools/build-bench.js", import.meta.url));

// This also type-checks the benchmarks, which `npm run build` skips.
before(() => void execFileSync(process.execPath, [BUILD], { stdio: "inherit" }));

test("[BENCH-1] a benchmark names its missing programs and the packages to install", () => {
  const env = { ...process.env, PATH: "/nowhere" };
  const { status, stderr } = spawnSync(process.execPath, [RUN, "put"], { env, encoding: "utf8" });
  const packages = "apt-get install etcd-server nghttp2-client";
  assert.equal(stderr, `this benchmark needs etcd and h2load. To install: ${packages}\n`);
  assert.equal(status, 2);
});
