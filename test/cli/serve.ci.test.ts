/** Tests `quorate serve` as a process: settings, resource conflicts, draining and persistence. */
import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { createConnection, createServer, type AddressInfo } from "node:net";
import { toArray, utf8, type Bytes } from "../../src/base/bytes.ts";
import { connect } from "../../src/sdk/index.ts";
import { FrameWriter } from "../../src/wire/native/framing.ts";
import {
  clientCodec,
  MAGIC,
  serverCodec,
  type ClientMessage,
  type ServerMessage,
} from "../../src/wire/native/messages.ts";
import { Shell } from "./shell.ts";

describe("quorate serve", () => {
  test("[CLI-2] an invalid configuration exits with 2 and names the key", async () => {
    await using shell = new Shell();
    writeFileSync(join(shell.directory, "bad.json"), '{"quotaByte": 1}');
    const { code, stderr } = await shell.run("quorate serve --config bad.json");
    assert.equal(code, 2);
    assert.match(
      stderr,
      /^CONFIG \(definite\) configuration file bad\.json, line 1: .*Did you mean quotaBytes\?/,
    );
    assert.deepEqual(readdirSync(shell.directory).sort(), ["bad.json", "quorate"]);
  });

  test("[CLI-39] the suggested commands work, and use npx unless quorate is installed", async () => {
    await using shell = new Shell();
    const banner = await (await shell.serve()).until(/quorate --help\n/);
    const [add = "", explain = ""] = banner.match(/(?<=^ {2})quorate .*/gm) ?? [];
    assert.equal((await shell.run(add)).code, 0);
    assert.match((await shell.run(explain)).stdout, /queue +emails /);
    const local = shell.start("env PATH=/app/node_modules/.bin ./quorate serve --data-dir other");
    assert.match(await local.until(/--help\n/), /^ {2}npx quorate explain /m);
  });

  test("[CLI-11] on SIGTERM the server drains, exits with 0 and keeps its data", async () => {
    await using shell = new Shell();
    const first = await shell.serve("--data-dir ./data");
    assert.equal((await shell.run("quorate put kept 1")).code, 0);
    first.signal("SIGTERM");
    const { code, stderr } = await first.ended;
    assert.equal(code, 0, stderr);
    await shell.serve("--data-dir ./data");
    assert.equal((await shell.run("quorate get kept --raw")).stdout, "1");
  });

  test("[CLI-11] a second signal stops a draining server immediately with exit code 130", async () => {
    await using shell = new Shell();
    const server = await shell.serve("--data-dir ./data");
    // A client that does not read its replies blocks the drain.
    const { hostname, port } = new URL(shell.environment["QUORATE_URL"] ?? "");
    const writer = new FrameWriter<ClientMessage>(clientCodec, 4 << 20);
    const value = "v".repeat(1_000_000) as Bytes;
    assert.equal((await shell.run("quorate put large -", value)).code, 0);
    for (let id = 1; id < 200; id++)
      writer.add({ kind: "request", id, request: { kind: "range", key: utf8("large") } });
    writer.add({ kind: "snapshotOpen", id: 200 });
    const client = createConnection({ host: hostname, port: Number(port) });
    client.on("error", () => {});
    client.write(toArray(MAGIC));
    await new Promise<void>((resolve) => {
      client.once("data", () => resolve());
      client.write(writer.take());
    });
    client.pause();
    server.signal("SIGTERM");
    await server.until(/draining; a second signal exits immediately/);
    server.signal("SIGINT");
    assert.equal((await server.ended).code, 130);
    client.destroy();
    // Acknowledged writes survive the forced exit.
    await shell.serve("--data-dir ./data");
    assert.equal((await shell.run("quorate get large --raw")).stdout, value);
  });

  test("[CLI-11] a server exits with 3 if its directory or address is in use", async () => {
    await using shell = new Shell();
    const first = await shell.serve("--data-dir ./data");
    const inUse = await shell.run("quorate serve --data-dir ./data");
    assert.equal(inUse.code, 3);
    assert.match(inUse.stderr, new RegExp(`^DATA_DIR_IN_USE .*pid ${first.pid} `));
    const address = new URL(shell.environment["QUORATE_URL"] ?? "").host;
    const taken = await shell.run(`quorate serve --data-dir ./other --listen ${address}`);
    assert.equal(taken.code, 3);
    assert.match(taken.stderr, /^ADDRESS_IN_USE /);
  });

  test("[CLI-18] a snapshot of a running server is consistent despite concurrent writes", async () => {
    await using shell = new Shell();
    const server = await shell.serve("--data-dir ./data");
    const q = await connect(shell.environment["QUORATE_URL"]);
    const { keyspace } = q.commitment;
    // Each transaction writes the same value to both keys, so a mismatch reveals an inconsistent
    // snapshot.
    let written = 0;
    let isWriting = true;
    const large = "v".repeat(10_000) as Bytes;
    const write = async (): Promise<void> => {
      const value = utf8(String(++written));
      const puts = [utf8("twin/a"), utf8("twin/b")].map(
        (key) => ({ kind: "put", key, value }) as const,
      );
      await keyspace.call({ kind: "txn", compare: [], success: puts, failure: [] });
      await keyspace.call({ kind: "put", key: utf8(`bulk/${written % 500}`), value: large });
    };
    while (written < 500) await write();
    const writing = (async (): Promise<void> => {
      while (isWriting) await write();
    })();
    const before = written;
    const saved = await shell.run("quorate snapshot save live.snap --output json");
    assert.equal(saved.code, 0, saved.stderr);
    const after = written;
    isWriting = false;
    await writing;
    assert.equal((JSON.parse(saved.stdout) as { keys: number }).keys, 502);
    assert.ok(after > before, "writes must continue during the snapshot");
    const taken = await shell.run("quorate snapshot save live.snap");
    assert.equal(taken.code, 2);
    assert.match(taken.stderr, /^INVALID \(definite\) file live\.snap: exists already/);
    await q.close();
    server.signal("SIGTERM");
    await server.ended;

    const restored = await shell.run("quorate snapshot restore live.snap --data-dir ./new");
    assert.equal(restored.code, 0, restored.stderr);
    await shell.serve("--data-dir ./new");
    const a = (await shell.run("quorate get twin/a --raw")).stdout;
    assert.equal((await shell.run("quorate get twin/b --raw")).stdout, a);
    assert.ok(Number(a) >= before && Number(a) <= after, `${before} <= ${a} <= ${after}`);
  });

  test("[CLI-18] a failed snapshot download reports the reason and leaves no file", async () => {
    await using shell = new Shell();
    for (const [url, code, error] of [
      ["quorate://127.0.0.1:1", 3, /^UNAVAILABLE \(definite\) server 127\.0\.0\.1:1: /],
      ["memory:", 2, /^CONFIG \(definite\) url memory:: is not the address of a server\./],
    ] as const) {
      const failed = await shell.run(`quorate snapshot save x.snap --url ${url}`);
      assert.equal(failed.code, code, failed.stderr);
      assert.match(failed.stderr, error);
    }
    // This server closes the connection in the middle of the snapshot.
    const half = createServer((socket) => {
      socket.once("data", () => {
        const writer = new FrameWriter<ServerMessage>(serverCodec, 1 << 20);
        writer.add({ kind: "hello", version: "0", cluster: "c", procedures: [] });
        writer.add({ kind: "snapshotPart", id: 1, bytes: "half of it" as Bytes });
        socket.end(writer.take());
      });
    });
    await new Promise<void>((resolve) => half.listen(0, "127.0.0.1", resolve));
    const { port } = half.address() as AddressInfo;
    const cut = await shell.run(`quorate snapshot save x.snap --url quorate://127.0.0.1:${port}`);
    assert.match(cut.stderr, /^UNAVAILABLE \(definite\) .*before its reply was complete/);
    // This server never responds.
    const silent = createServer(() => {});
    await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
    const mute = `quorate://127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const late = await shell.run(`quorate snapshot save x.snap --url ${mute} --timeout-ms 200`);
    assert.match(late.stderr, /^TIMEOUT \(definite\) .*sent nothing for 200 ms/);
    assert.deepEqual(readdirSync(shell.directory), ["quorate"]);
    half.close();
    silent.close();
  });
});
