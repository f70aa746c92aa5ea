/** Tests the CLI behaviour that scripts rely on: exit codes, output streams and JSON. */
import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { CLI } from "../support/cli.ts";
import { Shell } from "./shell.ts";

interface GetOutput {
  readonly revision: number;
  readonly count: number;
  readonly kvs: readonly {
    readonly key: unknown;
    readonly value: unknown;
    readonly modRevision: number;
  }[];
}

describe("commands against a server", () => {
  const shell = new Shell();
  before(async () => void (await shell.serve("--data-dir ./data")));
  after(() => shell.close());
  const get = async (args: string): Promise<GetOutput> =>
    JSON.parse((await shell.run(`quorate get ${args} --output json`)).stdout) as GetOutput;

  test("[CLI-6] a missing key or lease exits with 1 and prints no error", async () => {
    for (const line of ["quorate get none", "quorate del none", "quorate lease show 77"]) {
      const { code, stderr } = await shell.run(line);
      assert.equal(code, 1, line);
      assert.doesNotMatch(stderr, /\((in)?definite\)/, line);
    }
  });

  test("[CLI-6] a usage error exits with 2 and explains the problem", async () => {
    const cases: readonly (readonly [string, RegExp])[] = [
      [
        "quorate gett a",
        /INVALID \(definite\) command line: unknown command 'gett'.*Did you mean get\?/,
      ],
      ["quorate get", /missing required argument 'key'/],
      ["quorate -o table queue a add --nope", /unknown option '--nope'.*See quorate help queue\./],
      ["quorate get a --limt 3", /unknown option '--limt'.*Did you mean --limit\?/],
      ["quorate get a --limit many", /--limit: "many" is not a whole number/],
      ["quorate get a --prefix --range-end b", /cannot be combined/],
      ["quorate put a b --lease xyz", /--lease: "xyz" is not a hexadecimal number/],
      ["quorate status --output xml", /--output: "xml" is not an output format/],
      ["quorate help LOSTT", /Did you mean LOST\?/],
    ];
    for (const [line, message] of cases) {
      const { code, stderr } = await shell.run(line);
      assert.equal(code, 2, line);
      assert.match(stderr.replaceAll("\n", " "), message);
    }
  });

  test("[CLI-6] a closed standard error does not crash the program", async () => {
    const child = spawn(process.execPath, [CLI, "get"]);
    child.stderr.destroy();
    assert.equal(await new Promise((resolve) => child.once("exit", resolve)), 2);
  });

  test("[API-9] without --url or QUORATE_URL, the error lists the supported URL formats", async () => {
    const { code, stderr } = await shell.run("env QUORATE_URL= quorate get a");
    assert.equal(code, 2);
    assert.match(stderr, /CONFIG.*--url.*QUORATE_URL.*quorate:.*file:/s);
  });

  test("[CLI-8] doctor needs no URL", async () => {
    const { code, stderr } = await shell.run("env QUORATE_URL= quorate doctor");
    assert.ok(code === 0 || code === 1, stderr);
  });

  test("[CLI-37] a directory without a store is neither read nor moved, and stays empty", async () => {
    const empty = mkdtempSync(join(shell.directory, "empty-"));
    for (const line of ["explain --url", "migrate --yes --to file:./moved --from"]) {
      const { code, stderr } = await shell.run(`quorate ${line} file:${empty}`);
      assert.equal(code, 2, line);
      assert.match(stderr, /is no store/);
    }
    assert.deepEqual(readdirSync(empty), []);
  });

  test("[CLI-6] a definite error exits with 3, and --output json prints it as an object", async () => {
    const { code, stdout, stderr } = await shell.run("quorate put a b --lease 999 --output json");
    assert.equal(code, 3);
    assert.equal(stdout, "");
    const { error } = JSON.parse(stderr) as {
      error: { code: string; outcome: string; remedy: string };
    };
    assert.deepEqual([error.code, error.outcome], ["LEASE_NOT_FOUND", "definite"]);
    assert.notEqual(error.remedy, "");
  });

  test("[CLI-6] a command fails with UNAVAILABLE or TIMEOUT if the server is unreachable", async () => {
    const { code, stderr } = await shell.run(
      "quorate get a --url quorate://127.0.0.1:1 --timeout-ms 300",
    );
    assert.ok(code === 3 || code === 4, `exit code ${code}`);
    assert.match(stderr, /^(UNAVAILABLE|TIMEOUT) \((in)?definite\)/);
  });

  test("[CLI-28] a delay above 2^31-1 ms is rejected with the valid range", async () => {
    const max = 2 ** 31 - 1;
    for (const [line, min] of [
      [`status --timeout-ms ${max + 1}`, 1],
      [`top --every-ms ${max + 1}`, 50],
      [`up --nodes 1 --every-ms ${max + 1}`, 10],
      [`lock a --kill-after-ms ${max + 1} -- true`, 0],
    ] as const) {
      const { code, stderr } = await shell.run(`quorate ${line}`);
      assert.equal(code, 2, `${line}: ${stderr}`);
      assert.match(stderr, new RegExp(`^INVALID .* a whole number from ${min} to ${max}`), line);
    }
    const near = await shell.run(`quorate get nothing --timeout-ms ${max}`);
    assert.equal(near.code, 1, near.stderr);
    assert.doesNotMatch(near.stderr, /Warning/);
  });

  test("[CLI-9] put and get preserve every byte of keys and values", async () => {
    await shell.run(String.raw`quorate put -x 'bin/\xff\x00' '\x80\\'`);
    await shell.run("quorate put bin/pipe -", "line 1\nline 2\n");
    const { kvs } = await get("bin/ --prefix");
    assert.deepEqual(
      kvs.map((kv) => [kv.key, kv.value]),
      [
        ["bin/pipe", "line 1\nline 2\n"],
        [{ base64: "YmluL/8A" }, { base64: "gFw=" }],
      ],
    );
    const table = await shell.run("quorate get bin/ --prefix");
    assert.match(table.stdout, /line 1\\x0aline 2\\x0a/);
    assert.equal((await shell.run("quorate get bin/pipe --raw")).stdout, "line 1\nline 2\n");
  });

  test("[CLI-9] get supports ranges, limits and past revisions", async () => {
    for (const key of ["r/a", "r/b", "r/c"]) await shell.run(`quorate put ${key} 1`);
    const first = await get("r/a");
    await shell.run("quorate put r/a 2");
    const revision = first.kvs[0]?.modRevision ?? assert.fail("r/a is missing");
    assert.equal((await get(`r/a --rev ${revision}`)).kvs[0]?.value, "1");
    assert.equal((await get("r/ --prefix --limit 2")).kvs.length, 2);
    assert.equal((await get("r/a --range-end r/c")).count, 2);
    assert.equal((await shell.run("quorate get r/ --prefix --count-only")).stdout, "3\n");
    assert.equal(
      (await shell.run("quorate get r/ --prefix --keys-only")).stdout,
      "r/a\nr/b\nr/c\n",
    );
    assert.match((await shell.run("quorate del r/ --prefix")).stdout, /^deleted 3 /);
  });

  test("[CLI-9] watch prints one JSON line per event and exits with 0 on ^C", async () => {
    const watch = shell.start("quorate watch w/ --prefix --prev-kv --output json");
    await watch.until(/watching/);
    await shell.run("quorate put w/a 1");
    await shell.run("quorate put w/a 2");
    await shell.run("quorate del w/a");
    await watch.until(/"delete"/);
    watch.signal("SIGINT");
    const { code, stdout } = await watch.ended;
    assert.equal(code, 0);
    const events = stdout
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line) as Record<string, unknown>);
    assert.deepEqual(
      events.map((event) => [event["kind"], event["value"]]),
      [
        ["put", "1"],
        ["put", "2"],
        ["delete", undefined],
      ],
    );
  });

  /** Returns the modules that a command loads. The bundle hides their names, so it is not used. */
  function modulesOf(...argv: readonly string[]): readonly string[] {
    const coverage = mkdtempSync(join(shell.directory, "coverage-"));
    const main = join(import.meta.dirname, "../../src/cli/main.js");
    const env = { ...shell.environment, NODE_V8_COVERAGE: coverage };
    execFileSync(process.execPath, [main, ...argv], { env });
    const loaded = readdirSync(coverage).flatMap((file) => {
      const { result } = JSON.parse(readFileSync(join(coverage, file), "utf8")) as {
        readonly result: readonly { readonly url: string }[];
      };
      return result.map(({ url }) => url).filter((url) => url.startsWith("file:"));
    });
    assert.ok(loaded.some((url) => url.endsWith("/cli/catalogue/catalogue.js")));
    return loaded;
  }

  test("[CLI-10] `quorate --help` loads the list of commands, but no command, backend or server implementation", () => {
    const heavy = /\/src\/(cli\/commands|sdk(?!\/address)|server|store|backends|wire)\//;
    assert.deepEqual(
      modulesOf("--help").filter((url) => heavy.test(url)),
      [],
    );
  });

  test("[CLI-10] a command that calls no method of a primitive does not load zod", () => {
    for (const line of ["--version", "-o json put k v", "lock a -- true"])
      assert.deepEqual(
        modulesOf(...line.split(" ")).filter((url) => url.includes("/zod/")),
        [],
      );
  });

  test("[CLI-6] range reads and sorts the keys between two bounds, or all keys without bounds", async () => {
    for (const put of ["c 3", "a 1", "b 2"]) await shell.run(`quorate put order/${put}`);
    const keys = async (line: string): Promise<string> =>
      (await shell.run(`quorate range ${line} --keys-only`)).stdout.trim().replaceAll("\n", " ");
    assert.equal(await keys("order/a order/c"), "order/a order/b");
    assert.equal(await keys("order/ order0 --sort-by create"), "order/c order/a order/b");
    assert.equal(
      await keys("order/ order0 --sort-by value --descend --limit 2"),
      "order/c order/b",
    );
    assert.match(await keys(""), /order\/a order\/b order\/c/);
    assert.equal((await shell.run("quorate range x y --sort-by size")).code, 2);
    assert.equal((await shell.run("quorate range zz zzz")).code, 1);
  });

  test("[CLI-29] compact deletes nothing unless it is given a revision or --all", async () => {
    assert.equal((await shell.run("quorate put kept old")).code, 0);
    const [before] = (await get("kept")).kvs;
    assert.equal((await shell.run("quorate put kept new")).code, 0);
    const { code, stderr } = await shell.run("quorate compact");
    assert.equal(code, 2);
    assert.match(stderr, /has no revision\. Give the revision .*, or --all/);
    const past = `quorate get kept --raw --rev ${before?.modRevision}`;
    assert.equal((await shell.run(past)).stdout, "old");
    assert.equal((await shell.run("quorate compact 2 --all")).code, 2);
    assert.equal((await shell.run("quorate compact --all")).code, 0);
    assert.match((await shell.run(past)).stderr, /^COMPACTED /);
  });

  test("[CLI-20] in a terminal, top redraws one screen and restores the previous screen on exit", async (t) => {
    if (spawnSync("script", ["--version"]).error !== undefined)
      return t.skip("script (util-linux) is not installed");
    await shell.run("quorate queue 0-shown add 1");
    const { code, stdout } = await shell.run(
      `script -qec "quorate top --updates 2 --every-ms 100" /dev/null`,
    );
    assert.equal(code, 0);
    const [enter, leave] = ["\x1b[?1049h", "\x1b[?1049l"];
    assert.ok(stdout.indexOf(enter) >= 0 && stdout.lastIndexOf(leave) > stdout.indexOf(enter));
    assert.equal(stdout.split("\x1b[H\x1b[J").length, 3, "drawn twice");
    assert.match(stdout, /revisions +\d+\/s, now at \d+/);
    assert.match(stdout, /store +\[[#.]+\] .* of /);
    assert.match(stdout, /queue +0-shown: 1 ready, no worker/);
    const plain = await shell.run("quorate top --updates 1");
    assert.match(plain.stdout, /^revision=\d+ revisionsPerS=0 flushesPerS=\d+ .*alarms=\n$/);
  });
});
