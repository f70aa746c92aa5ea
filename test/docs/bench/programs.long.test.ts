/** Tests `npm run bench`. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { postgresMissing } from "../../backends/postgres/postgres-process.ts";
import { redisMissing } from "../../backends/redis/redis-process.ts";
import { testOtherLibraries } from "./other-libraries.ts";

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

test(
  "[BENCH-2] the postgres benchmark reports the costs of each cell",
  { skip: postgresMissing },
  () => {
    const options = "--rows once --latency 1 --rounds 1 --seconds 0.5".split(" ");
    const out = execFileSync(process.execPath, [RUN, "postgres", ...options], { encoding: "utf8" });
    const [header = [], , ours = [], sql = []] = out
      .split("\n")
      .filter((line) => line.startsWith("|"))
      .map((line) => line.split("|").map((cell) => cell.trim()));
    const figure = (line: readonly string[], column: string): number =>
      Number(line[header.indexOf(column)]?.replaceAll(",", ""));
    for (const column of ["per second", "CPU, ms", "round trips", "WAL, bytes"])
      assert.ok(figure(ours, column) > 0, `${column} is missing:\n${out}`);
    assert.equal(figure(sql, "round trips"), 2);
    assert.ok(figure(sql, "proxy's delay, ms") >= 0.5, out);
  },
);

test("[BENCH-2] the redis benchmark runs beside its peer", { skip: redisMissing }, () => {
  const options = "--rows limit --rounds 1 --seconds 0.5".split(" ");
  const out = execFileSync(process.execPath, [RUN, "redis", ...options], { encoding: "utf8" });
  for (const product of ["quorate", "rate-limiter-flexible"])
    assert.match(out, new RegExp(`\\| ${product} \\| [1-9]`));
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

test(
  "[BENCH-8] the latency benchmark reports each figure beside its peer",
  { skip: redisMissing },
  () => {
    const options = "--rows redis,once --processes 2 --seconds 0.4".split(" ");
    const out = execFileSync(process.execPath, [RUN, "latency", ...options], { encoding: "utf8" });
    assert.deepEqual(
      out.match(/(?<=^`once.run` on Redis: ).*(?=: [\d,.]+ ms, `SET NX`.* [\d,.]+: )/gm),
      ["p50", "p99", "p99, neighbours block", "p99, neighbours freeze"],
    );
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
