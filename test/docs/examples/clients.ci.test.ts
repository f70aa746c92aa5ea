/** Runs the shell client in examples/clients against real servers. */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { type Process, ProcessCluster } from "../../system/cluster/processes.ts";

const folder = join(import.meta.dirname, "../../../../examples/clients");
const isMissing = ["curl", "jq"].some((each) => spawnSync(each, ["--version"]).error);
const skip = isMissing && "needs apt-get install curl jq";

async function assertPrints(
  source: string,
  urls: readonly string[],
  expected: string,
): Promise<void> {
  const env = { ...process.env, QUORATE_URLS: urls.join(" "), no_proxy: "*" };
  const { stdout, stderr } = spawn("sh", ["-c", source], { cwd: folder, env });
  const [output, errors] = await Promise.all([text(stdout), text(stderr)]);
  assert.equal(output, expected, `${output}\n${errors}`);
}

/** Returns the URL of a proxy that passes on one request, loses its response, and stops. */
async function losingProxy(target: string): Promise<string> {
  const proxy = createServer(async (request, response) => {
    proxy.close();
    const key = String(request.headers["idempotency-key"]);
    const headers = { "content-type": "application/json", "idempotency-key": key };
    await fetch(target + request.url, { method: "POST", headers, body: await text(request) });
    response.destroy();
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

const urlOf = ({ client }: Process): string => `http://${client}`;

describe("the example client", { skip, timeout: 480_000 }, () => {
  let cluster: ProcessCluster;
  let q: Quorate;
  let url = "";
  before(async () => {
    cluster = await ProcessCluster.start(3);
    url = urlOf(await cluster.leader());
    q = await connect(cluster.url);
  });
  after(async () => {
    await q.close();
    await cluster.close();
  });

  test("[PRO-22] sh: the program in the README prints its comments", async () => {
    const page = readFileSync(join(folder, "README.md"), "utf8");
    const source = page.split("```sh\n")[1]?.split("```")[0] ?? assert.fail();
    const comments = [...source.matchAll(/ {2}# (.*\n)/g)].map(([, line]) => line);
    await assertPrints(source, [url], comments.join(""));
    assert.equal((await q.lock("backup").tryRun(() => {})).ok, true);
  });

  test("[PRO-22] sh: after a lost response, the next server repeats the first result", async () => {
    const source = `./quorate.sh call counter/add '{"name":"sh","by":1}' | jq .value`;
    await assertPrints(source, [await losingProxy(url), url], "1\n");
    assert.equal(await q.counter("sh").get(), 1);
  });

  test("[PRO-22] sh: the exit code tells a held lock from an error and from the command's own code", async () => {
    const source = `./quorate.sh lock 'a "b"' 60000 ./quorate.sh lock 'a "b"' 1000 echo twice; echo $?
      ./quorate.sh lock a -1 echo invalid; echo $?
      ./quorate.sh lock a 60000 sh -c 'test $FENCING_TOKEN -gt 0 && exit 7'; echo $?`;
    await assertPrints(source, [url], "1\n2\n7\n");
  });
});
