/** Tests `npm run bench`. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { PAGES } from "../../../tools/figures/pages.ts";
import { ROOT } from "../../../tools/figures/results.ts";
import { postgresMissing } from "../../backends/postgres/postgres-process.ts";
import { redisMissing } from "../../backends/redis/redis-process.ts";
import { testOtherLibraries } from "./other-libraries.ts";

const RUN = fileURLToPath(new URL("../../../bench/run.js", import.meta.url));
const BUILD = fileURLToPath(new URL("../../../tools/build-bench.js", import.meta.url));

// This also type-checks the benchmarks, which `npm run build` skips.
before(() => void execFileSync(process.execPath, [BUILD], { stdio: "inherit" }));

/** Returns the output of a command. `words` are split at spaces, and `more` are not. */
function bench(words: string, ...more: readonly string[]): string {
  return execFileSync(process.execPath, [RUN, ...words.split(" "), ...more], { encoding: "utf8" });
}

test("[BENCH-1] a benchmark names its missing programs and the packages to install", () => {
  const env = { ...process.env, PATH: "/nowhere" };
  const { status, stderr } = spawnSync(process.execPath, [RUN, "put"], { env, encoding: "utf8" });
  const packages = "apt-get install etcd-server nghttp2-client";
  assert.equal(stderr, `this benchmark needs etcd and h2load. To install: ${packages}\n`);
  assert.equal(status, 2);
});

test("[BENCH-6] the pages have a place for each benchmark of `all`", () => {
  const [, listed = ""] = bench("--help").split(/^Benchmarks:$|^Probes/m);
  const names: string[] = listed.match(/(?<=^ {2})\S+/gm) ?? [];
  const pages = PAGES.map((page) => readFileSync(join(ROOT, page), "utf8")).join("");
  assert.ok(names.includes("put"));
  for (const name of names) assert.match(pages, new RegExp(`<!-- figures:.* ${name} `));
});

test(
  "[BENCH-2] on slow PostgreSQL, plain SQL takes two flushes and two round trips for a key",
  { skip: postgresMissing },
  () => {
    const out = bench(
      "calls-slow-postgres --rows once,single --processes 1 --rounds 1 --seconds 0.4",
    );
    const peerFigure = (label: string): number =>
      Number(new RegExp(`${label}: .*, plain SQL (\\S+):`).exec(out)?.[1]?.replaceAll(",", ""));
    for (const label of ["clients' CPU", "server's CPU", "WAL"])
      assert.ok(peerFigure(label) > 0, out);
    assert.equal(peerFigure("round trips"), 2);
    assert.ok(peerFigure("p50") >= 4, out);
  },
);

test("[BENCH-2] jobs on Redis run at a fixed rate beside BullMQ", { skip: redisMissing }, () => {
  const out = bench("calls-redis --rows add,steady,blocked --processes 2 --rounds 1 --seconds 0.4");
  for (const label of ["at a fixed rate: p50", "until the job starts", "neighbours block: p99"])
    assert.match(out, new RegExp(`${label}: [\\d,.]+ ms, BullMQ [\\d,.]+: `));
});

test("[BENCH-8] --against reports the ratio to another build, with its noise", () => {
  const options = "--peers none --rows lock,full --processes 1 --rounds 2 --seconds 0.3";
  const out = bench(`calls-server ${options} --against`, ROOT);
  assert.match(
    out,
    /at full load: [\d,.]+ \/s, the other build [\d,.]+: [\d.]+×, .*\(noise \d+ %\)/,
  );
  assert.doesNotMatch(out, /redlock/);
});

test("[BENCH-8] --against refuses a folder that has no build", () => {
  const args = [RUN, "calls-server", "--against", import.meta.dirname];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  assert.match(stderr, /is not a built checkout or an installed package/);
  assert.equal(status, 2);
});

test(
  "[BENCH-3] the saga benchmark reports the latency beside DBOS, and the size of a sleeping run",
  { skip: postgresMissing },
  () => {
    const options =
      "--rows postgres,sleeping --processes 1 --in-flight 1 --keys 200 --rounds 1 --seconds 0.5";
    const out = execFileSync(process.execPath, [RUN, "saga", ...options.split(" ")], {
      encoding: "utf8",
    });
    assert.match(out, /from start to result on PostgreSQL: [\d,.]+ ms, DBOS [\d,.]+: /);
    assert.match(out, /store for each of 200 sleeping runs: [\d,]+ bytes/);
  },
);

const serfMissing = spawnSync("serf", ["--version"]).error !== undefined && "install serf";

test("[BENCH-4] the mesh benchmark reports each event beside serf", { skip: serfMissing }, () => {
  const options = "--processes 3 --rounds 1 --seconds 1 --keys 1000".split(" ");
  const out = execFileSync(process.execPath, [RUN, "mesh", ...options], { encoding: "utf8" });
  for (const event of ["death", "join", "broadcast"])
    assert.match(out, new RegExp(`a ${event} reaches all: \\S+ ms, serf \\S+: `));
  assert.match(out, /an idle member sends in a second: [\d,.]+ bytes/);
  assert.match(out, /anti-entropy repairs 100 of 1,000 keys/);
});

test("[BENCH-5] the document benchmark reports each aim beside Hocuspocus alone", () => {
  const options = "--rounds 1 --seconds 1 --keys 1000".split(" ");
  const out = execFileSync(process.execPath, [RUN, "document", ...options], { encoding: "utf8" });
  for (const row of ["in flight", "server's client", "edits: opening", "edits: size at rest"])
    assert.match(out, new RegExp(`${row}: [\\d,.]+ .*, Hocuspocus alone [\\d,.]+: `));
});

testOtherLibraries();
