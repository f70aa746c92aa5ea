/** The CLI, the console and the guides on Redis. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Shell } from "../../cli/shell.ts";
import { Recipe } from "../../docs/guide/recipe.ts";
import { redisMissing } from "./redis-process.ts";
import { Scene } from "./scene.ts";
import { asApp, PREFIX } from "./store.ts";
import { keysOf } from "./topologies.ts";

describe("commands on Redis", { skip: redisMissing }, () => {
  test("[RDG-12] doctor and status state the guarantee, and create nothing", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server(["maxmemory 64mb", "maxmemory-policy allkeys-lru"]);
    const shell = scene.atEnd(new Shell(), (each) => each.close());
    shell.environment["QUORATE_URL"] = server.url;
    const { code, stdout } = await shell.run("quorate redis doctor");
    assert.match(
      stdout,
      /ok +version.*warn +persistence.*fail +eviction.*ok +clock.*\?accept=best-effort/s,
    );
    assert.equal(code, 1);
    await server.command("CONFIG", "SET", "maxmemory-policy", "noeviction");
    assert.match((await shell.run("quorate status")).stderr, /^CONFIG/);
    assert.deepEqual(await keysOf(server), []);
    await scene.client(server.url);
    assert.match(
      (await shell.run("quorate status")).stdout,
      /Redis \d.*best-effort.*appendonly is no/s,
    );
  });

  test("[RDG-12] doctor fails if calls would fail, and names the store's keys", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server(['save ""', "user app on >secret ~* &* +@all -xadd"]);
    const shell = scene.atEnd(new Shell(), (each) => each.close());
    const assertFails = async (url: string, pattern: RegExp): Promise<void> => {
      const { code, stdout } = await shell.run(`quorate redis doctor --url ${url}`);
      assert.match(stdout, pattern);
      assert.equal(code, 1);
    };
    await (await scene.client(server.url)).close();
    await assertFails(asApp(server), /fail +store.*may not run XADD/);
    await server.command("DEL", `${PREFIX}owned`);
    await assertFails(server.url, /fail +store +\{quorate\}:\* has lost some of its keys/);
    await server.command("CONFIG", "SET", "min-replicas-to-write", 1);
    await assertFails(server.url, /fail +store +NOREPLICAS/);
  });

  test("[RDG-2] the console starts on a default server only if its URL accepts the level", async (t) => {
    const scene = new Scene(t);
    const { url } = await scene.server([]);
    const shell = scene.atEnd(new Shell(), (each) => each.close());
    const accepting = `${url}?accept=best-effort`;
    await (await scene.client(accepting)).queue("emails").add("hello");
    const command = "quorate console --listen 127.0.0.1:0 --url";
    assert.match(
      (await shell.run(`${command} ${url}`)).stderr,
      /^GUARANTEE.*\?accept=best-effort/s,
    );
    const running = shell.start(`${command} '${accepting}'`);
    const [base] = /http:\S+(?=\/\n)/.exec(await running.until(/\^C stops/)) ?? [""];
    const read = async (path: string): Promise<string> => await (await fetch(base + path)).text();
    assert.match(await read("/"), /<title>Quorate/);
    assert.match(await read("/v1/objects"), /"emails"/);
    assert.match(await read("/v1/status"), /"version":"Redis/);
    // A client of the protocol gets the level of the store behind it.
    const strict = await scene.client(base);
    assert.throws(() => strict.counter("n"), /GUARANTEE.*\?accept=best-effort/s);
    await (await scene.client(`${base}?accept=best-effort`)).counter("n").add(1);
  });

  test("[RDG-2] a move to a default server ends with a URL that works", async (t) => {
    const scene = new Scene(t);
    const url = `${(await scene.server([])).url}?store=shop`;
    const shell = scene.atEnd(new Shell(), (each) => each.close());
    await shell.run("quorate put greeting hello --url file:./data");
    const { stdout, stderr } = await shell.run(
      `quorate migrate --from file:./data --to '${url}' --yes`,
    );
    assert.match(stderr, /throw GUARANTEE there, unless .* accept=best-effort/);
    const [, to, query] = /moved to (\S+);.* with (\S+) in the URL/.exec(stdout) ?? [];
    await (await scene.client(`${to}${query}`)).counter("n").add(1);
  });

  test("[RDG-2] [RDG-11] the programs of the guides work on a default server", async (t) => {
    const { url } = await new Scene(t).server([]);
    using guide = new Recipe("redis");
    await guide.assertPrintsComments("start.ts", { REDIS_URL: url });
    using guards = new Recipe("guards");
    await guards.assertPrintsComments("hash.ts", { REDIS_URL: url, QUORATE_URL: "memory:" });
  });
});
