/** `npm run bench` on a machine without the programs that it compares with. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { before, test } from "node:test";
import { fileURLToPath } from "node:url";

const RUN = fileURLToPath(new URL("../../../bench/run.js", import.meta.url));
const BUILD = fileURLToPath(new URL("../../../tools/build-bench.js", import.meta.url));

// This also checks the types of the benchmarks, which `npm run build` leaves out.
before(() => void execFileSync(process.execPath, [BUILD], { stdio: "inherit" }));

test("[BENCH-1] a missing program is named with the package to install, before a server is started (no programs)", () => {
  const env = { ...process.env, PATH: "/nowhere" };
  const { status, stderr } = spawnSync(process.execPath, [RUN, "put"], { env, encoding: "utf8" });
  const packages = "apt-get install etcd-server nghttp2-client";
  assert.equal(stderr, `this benchmark needs etcd and h2load. To install: ${packages}\n`);
  assert.equal(status, 2);
});
