/** Checks the table of docs/guide/runtimes.md with the packed package on Bun and Deno. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, symlinkSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/sdk/index.ts";
import { etcdMissing, startEtcd } from "../../backends/etcd/etcd-process.ts";
import { handling, listen } from "../../backends/http/gateway.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { Authority, noOpenssl } from "../../server/authority.ts";
import { freePort, freePorts } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";
import type { Recipe, RunningProgram } from "../guide/recipe.ts";
import { bin, createProject, root } from "./project.ts";

const RUNTIMES = {
  Node: [process.execPath],
  Bun: [bin("bun")],
  Deno: [bin("deno"), "run", "--allow-all"],
} as const;
type Runtime = keyof typeof RUNTIMES;
const ALL = ["Bun", "Deno", "Node"] as const;

const CLI = "node_modules/quorate/dist/package/cli/main.js";
const QUIET = { DO_NOT_TRACK: "1", DENO_NO_UPDATE_CHECK: "1", NO_COLOR: "1" };
const PRINTS = "false\n49\n";

const STUBS = {
  "package.json": '{ "type": "module" }',
  // Adds 1 for each line of the input, and prints the sum.
  "count.mjs": `import { createInterface } from "node:readline";
    import { connect } from "quorate";
    const q = await connect(process.argv[2], { closeOn: ["SIGTERM"] });
    console.log("open");
    for await (const _ of createInterface({ input: process.stdin }))
      console.log("sum", (await q.counter("n").add(1)).value);`,
  // Fills the backlog of the paused holder, and then tries to open its directory.
  "intrude.mjs": `import net from "node:net";
    import { startServer } from "quorate/server";
    const dial = () => new Promise((done) =>
      net.connect({ path: process.argv[2] + "/serving.1" }).on("connect", () => done(true)).on("error", () => done(false)));
    while (await dial());
    console.log(await startServer({ dataDir: process.argv[2], listen: "127.0.0.1:0" }).then(() => "opened", ({ code }) => code));
    process.exit();`,
  // Adds 1 six times, and prints how each call has ended. It first opens watches.
  "add.mjs": `import { setTimeout } from "node:timers/promises";
    import { connect } from "quorate";
    const q = await connect(process.argv[2]);
    const watches = Array.from({ length: Number(process.argv[3] ?? 0) }, () => q.kv.watch("k", { fromRevision: 1 }));
    await Promise.all(watches.map((each) => each.next()));
    for (let left = 6; left > 0; left--) {
      await setTimeout(50);
      console.log(await q.counter("n").add(1).then(() => "ok", ({ outcome }) => outcome));
    }
    await q.close();`,
  "open.mjs": `import { connect } from "quorate";
    console.log(await connect(process.argv[2]).then((q) => q.close()).then(() => "direct", ({ code }) => code));`,
  "member.mjs": `import { setTimeout } from "node:timers/promises";
    import { mesh } from "quorate/mesh";
    const [name, listen, seed] = process.argv.slice(2);
    const m = await mesh("shop", { name, listen, seeds: [seed], keys: [btoa("k".repeat(32))] });
    const Who = { name: "who" };
    m.handle(Who, () => name);
    for await (const { members } of m.views()) if (members.length === 3) break;
    // A member can be in the view before it has its handler.
    const ask = (to) => m.request(to, Who, null).catch(() => setTimeout(50).then(() => ask(to)));
    console.log((await Promise.all(["Bun", "Deno", "Node"].map(ask))).join());`,
};

describe("Bun and Deno", { timeout: 900_000 }, () => {
  let project: Recipe;
  const started: RunningProgram[] = [];

  const run = (runtime: Runtime, args: readonly string[], env = {}): RunningProgram => {
    const [command, ...flags] = RUNTIMES[runtime];
    const program = project.start(command, [...flags, ...args], { ...QUIET, ...env });
    started.push(program);
    return program;
  };
  const check = async (runtime: Runtime, QUORATE_URL: string, env = {}): Promise<void> =>
    assert.equal(await run(runtime, ["check.ts"], { QUORATE_URL, ...env }).waitForExit(), PRINTS);
  const serve = async (
    runtime: Runtime,
    port: number,
    ...flags: string[]
  ): Promise<RunningProgram> => {
    const probe = `127.0.0.1:${await freePort()}`;
    const place = ["--listen", `127.0.0.1:${port}`, "--probe-listen", probe];
    const server = run(runtime, [CLI, "serve", ...place, "--data-dir", `data-${port}`, ...flags]);
    const isReady = (): Promise<boolean> =>
      fetch(`http://${probe}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      );
    await until(isReady, server.output);
    return server;
  };
  const kill = async (program: RunningProgram): Promise<void> => {
    program.child.kill("SIGKILL");
    await program.waitForExit(null);
  };

  before(async () => {
    project = await createProject("runtimes", STUBS);
    for (const driver of ["ioredis", "@grpc"])
      symlinkSync(join(root, "node_modules", driver), join(project.folder, "node_modules", driver));
  });
  afterEach(() => started.splice(0).forEach(({ child }) => child.kill("SIGKILL")));
  after(() => project?.[Symbol.dispose]());

  test("[FRW-7] the page names the versions that are tested", async () => {
    const page = readFileSync(join(root, "docs/guide/runtimes.md"), "utf8");
    for (const runtime of ["Bun", "Deno"] as const) {
      const output = await project.start(RUNTIMES[runtime][0], ["-v"], QUIET).waitForExit();
      assert.ok(page.includes(`| ${runtime} ${/[\d.]+/.exec(output)?.[0]} |`), output);
    }
  });

  test("[HTB-5] Deno does not bypass a proxy that it cannot use", async (t) => {
    await using store = await connect("memory:");
    const gateway = await listen(handling(store));
    t.after(() => gateway.close());
    const names = ["HTTP_PROXY", "ALL_PROXY", "NO_PROXY"].flatMap((each) => [
      each,
      each.toLowerCase(),
    ]);
    const unset = Object.fromEntries(names.map((name) => [name, ""]));
    const expect = async (expected: string, env: object, ...flags: string[]): Promise<void> => {
      const args = [...flags, "open.mjs", gateway.url("write.a")];
      const printed = await run("Deno", args, { ...unset, ...env }).waitForExit();
      assert.equal(printed.trim(), expected, JSON.stringify(env));
    };
    // Nothing listens there, so a client that uses the proxy fails with UNAVAILABLE.
    const proxy = "127.0.0.1:1";
    for (const start of ["socks://", "socks4://", "ftp://", "//", " http://", "http://a:b c@"])
      await expect("CONFIG", { HTTP_PROXY: start + proxy });
    for (const start of ["", "ann:pw@", "http://", "https://", "socks5://", "socks5h://"])
      await expect("UNAVAILABLE", { HTTP_PROXY: start + proxy });
    const HTTP_PROXY = `socks4://${proxy}`;
    await expect("CONFIG", { all_proxy: HTTP_PROXY });
    await expect("UNAVAILABLE", { HTTP_PROXY, ALL_PROXY: proxy });
    await expect("direct", { HTTP_PROXY, NO_PROXY: "127.0.0.1" });
    await expect("direct", { HTTP_PROXY }, `--deny-env=${names.join()}`);
  });

  const backends = {
    "postgres://": [postgresMissing, startPostgres],
    "redis://": [redisMissing, startRedis],
    "etcd://": [etcdMissing, startEtcd],
  } as const;
  for (const [scheme, [skip, start]] of Object.entries(backends))
    test(`[FRW-7] both run on ${scheme}`, { skip }, async (t) => {
      const backend = await start();
      t.after(() => backend.stop());
      const url = "url" in backend ? backend.url : `etcd://${backend.endpoint}`;
      for (const runtime of ["Bun", "Deno"] as const) await check(runtime, url);
    });

  for (const runtime of ["Bun", "Deno"] as const) {
    test(`[FRW-7] ${runtime} runs on memory: and file:`, async () => {
      for (const url of ["memory:", `file:./own-${runtime}`]) await check(runtime, url);
    });

    test(`[HTB-1] ${runtime} does not repeat a write whose reused connection breaks`, async (t) => {
      await using store = await connect("memory:");
      const [handle, used] = [handling(store), new Set<object>()];
      const gateway = await listen((request, response) => {
        const { socket } = request;
        // The handler replies only after it has applied the write.
        if (used.has(socket)) socket.write = () => !socket.destroy();
        used.add(socket);
        handle(request, response);
      });
      t.after(() => gateway.close());
      const printed = await run(runtime, ["add.mjs", gateway.url("write.a")]).waitForExit();
      assert.equal(await store.namespace("a").counter("n").get(), 6);
      assert.match(printed, /indefinite/);
    });

    test(`[HTB-3] ${runtime} closes an idle connection, which may have died unnoticed`, async (t) => {
      await using store = await connect("memory:");
      const [handle, closed] = [handling(store), Promise.withResolvers<void>()];
      const gateway = await listen((request, response) => {
        request.socket.on("close", () => closed.resolve());
        handle(request, response);
      });
      t.after(() => gateway.close());
      run(runtime, ["count.mjs", gateway.url("write.a")]);
      // The gateway itself closes it after 60 s.
      assert.equal(
        await Promise.race([closed.promise, sleep(40_000, "open", { ref: false })]),
        undefined,
      );
    });

    test(`[HTB-7] on ${runtime}, 300 watches do not block calls`, async (t) => {
      await using store = await connect("memory:");
      await store.namespace("a").kv.put("k", "");
      const gateway = await listen(handling(store));
      t.after(() => gateway.close());
      const printed = await run(runtime, ["add.mjs", gateway.url("write.a"), "300"]).waitForExit();
      assert.equal(printed, "ok\n".repeat(6));
    });

    test(`[HTB-3] ${runtime} declines HTTP/2`, { skip: noOpenssl() }, async (t) => {
      const authority = new Authority(join(project.folder, `http2-${runtime}`));
      const { cert, key } = authority.issue("server");
      const tls = { cert: readFileSync(cert), key: readFileSync(key), allowHTTP1: true };
      const versions: string[] = [];
      const gateway = createSecureServer(tls, ({ httpVersion }, response) => {
        versions.push(httpVersion);
        response.writeHead(401).end("no");
      });
      const port = await freePort();
      await once(gateway.listen(port, "127.0.0.1"), "listening");
      t.after(() => gateway.close());
      const env = { NODE_EXTRA_CA_CERTS: authority.cert };
      await run(runtime, ["add.mjs", `https://127.0.0.1:${port}`], env).waitForExit(1);
      assert.deepEqual(versions, ["1.1"]);
    });

    test(`[FRW-7] a server on ${runtime} speaks its protocols, and keeps its data after kill -9`, async () => {
      const port = await freePort();
      const server = await serve(runtime, port, "--etcd-api");
      for (const scheme of ["quorate", "http", "etcd"])
        await check(runtime, `${scheme}://127.0.0.1:${port}`);
      const url = ["--url", `quorate://127.0.0.1:${port}`];
      await run(runtime, [CLI, "put", "greeting", "hello", ...url]).waitForExit();
      await run(runtime, [CLI, "lock", "a", ...url, "--", "sh", "-c", "exit 7"]).waitForExit(7);
      assert.match(await run(runtime, [CLI, "explain", ...url]).waitForExit(), /squares/);
      await kill(server);
      const again = await serve(runtime, port);
      assert.match(await run("Node", [CLI, "get", "greeting", ...url]).waitForExit(), /hello/);
      again.child.kill("SIGTERM");
      await again.waitForExit();
    });

    test(
      `[FRW-8] TLS on ${runtime} verifies servers and clients`,
      { skip: noOpenssl() },
      async () => {
        const at = (name: string): string => join(project.folder, `${name}-${runtime}`);
        const [ours, theirs] = [
          new Authority(at("ours")),
          new Authority(at("theirs"), "/CN=other"),
        ];
        const [own, ann, revoked] = [
          ours.issue("server"),
          ours.issue("ann"),
          ours.issue("revoked"),
        ];
        const elsewhere = ours.issue("elsewhere", "DNS:example.com");
        const [open = 0, mutual = 0, misnamed = 0] = await freePorts(3);
        const tls = ({ cert, key } = own): string[] => ["--cert-file", cert, "--key-file", key];
        const demands = ["--trusted-ca-file", ours.cert, "--client-crl-file", ours.revoke(revoked)];
        await serve(runtime, open, ...tls());
        await serve(runtime, mutual, ...tls(), ...demands);
        await serve(runtime, misnamed, ...tls(elsewhere));
        for (const scheme of ["quorates", "https"])
          await check(runtime, `${scheme}://127.0.0.1:${open}`, { NODE_EXTRA_CA_CERTS: ours.cert });

        const put = (port: number, ca: Authority, as?: typeof ann): RunningProgram =>
          run(runtime, [
            ...[CLI, "put", "a", "b", "--url", `quorates://127.0.0.1:${port}`, "--cacert", ca.cert],
            ...(as === undefined ? [] : ["--cert", as.cert, "--key", as.key]),
          ]);
        await put(mutual, ours, ann).waitForExit();
        const refused = [
          put(open, theirs),
          put(misnamed, ours),
          ...[undefined, theirs.issue("eve"), revoked].map((as) => put(mutual, ours, as)),
        ];
        for (const each of refused) assert.match(await each.waitForExit(3), /UNAVAILABLE/);
      },
    );

    test(`[FRW-8] ${runtime} does not take the directory of a paused holder with a full backlog`, async () => {
      const holder = run("Node", ["count.mjs", `file:./paused-${runtime}`]);
      await holder.waitForOutput("open");
      holder.child.kill("SIGSTOP");
      const intruder = run(runtime, ["intrude.mjs", `./paused-${runtime}`]);
      assert.equal(await intruder.waitForExit(), "DATA_DIR_IN_USE\n");
    });
  }

  test("[FRW-8] three runtimes share a directory, and take over from each other", async () => {
    const programs: RunningProgram[] = [];
    for (const runtime of [...ALL, "Bun", "Deno"] as const) {
      programs.push(run(runtime, ["count.mjs", "file:./shared"]));
      await programs.at(-1)?.waitForOutput("open");
    }
    let sum = 0;
    while (programs.length > 0) {
      for (const each of programs) {
        each.child.stdin?.write("\n");
        await each.waitForOutput(`sum ${++sum}\n`);
      }
      // The first holder is killed. The last two end by `closeOn`.
      const leaving = programs.shift() ?? assert.fail();
      leaving.child.kill(programs.length < 2 ? "SIGTERM" : "SIGKILL");
      await leaving.waitForExit(null);
    }
  });

  test("[FRW-7] three runtimes form a cluster, which outlives its member on Node", async () => {
    const ports = await freePorts(3);
    const peers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
    const members = ALL.map((name, i) => `${name}=http://${peers[i]}`).join();
    const servers = await Promise.all(
      ALL.map((name, i) =>
        serve(
          name,
          ports[i] ?? 0,
          "--name",
          name,
          `--peer-listen=${peers[i]}`,
          "--initial-cluster",
          members,
        ),
      ),
    );
    await kill(servers[2] ?? assert.fail());
    await check("Bun", `quorate://${ports.map((port) => `127.0.0.1:${port}`).join()}`);
  });

  test("[FRW-7] three runtimes form an encrypted mesh", async () => {
    const addresses = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
    const members = ALL.map((name, i) =>
      run(name, ["member.mjs", name, addresses[i] ?? "", addresses[0] ?? ""]),
    );
    for (const each of members) await each.waitForOutput("Bun,Deno,Node");
  });
});
