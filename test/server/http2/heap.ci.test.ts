/** Sends frames that free streams while Node parses. glibc's settings make a use after free fatal. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { FLAG, FRAME } from "../../../src/server/http/http2-frames.ts";
import { CLI } from "../../support/cli.ts";
import { freePorts } from "../../support/free-ports.ts";
import { launch } from "../../support/launch.ts";
import * as by from "./frames.ts";

const CHECKED_HEAP = ["GLIBC_TUNABLES=glibc.malloc.tcache_count=0", "MALLOC_PERTURB_=165"];
const CANCEL = 8;

test("[H2-9] a request after the client's GOAWAY and a reset does not end the server", async (t) => {
  const [port = 0] = await freePorts(1);
  const folder = mkdtempSync(join(tmpdir(), "quorate-heap-"));
  const serve = [process.execPath, CLI, "serve", "--listen", `127.0.0.1:${port}`];
  const server = await launch(["env", ...CHECKED_HEAP, ...serve], folder, /quorate:\/\//);
  t.after(() => server.kill().then(() => rmSync(folder, { recursive: true })));
  const frames = Buffer.concat([
    by.PREFACE,
    by.settings(),
    by.headers(1, by.grpcCall("/livez").slice(0, -1)),
    by.frame(FRAME.goAway, 0, 0, Buffer.alloc(8)),
    by.rstStream(1, CANCEL),
    by.headers(3, by.grpcCall("/none"), FLAG.endHeaders | FLAG.endStream),
  ]);
  for (let count = 0; count < 100; count++) {
    const socket = connect(port, "127.0.0.1").on("error", () => {});
    socket.write(frames);
    await new Promise((resolve) => socket.once("data", resolve).once("close", resolve));
    assert.equal((await fetch(`http://127.0.0.1:${port}/livez`)).status, 200);
    socket.destroy();
  }
});
