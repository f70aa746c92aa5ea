/** Runs the clients in examples/clients against real servers. */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, describe, test, type TestContext } from "node:test";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { type Process, ProcessCluster } from "../../system/cluster/processes.ts";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";

const folder = join(import.meta.dirname, "../../../../examples/clients");
const isMissing = ["python3", "curl", "jq"].some((each) => spawnSync(each, ["--version"]).error);
const skip = isMissing && "needs apt-get install python3 curl jq";

type Language = "python" | "sh";

const PRELUDE = `import os, sys, time
from quorate import *
urls = os.environ["QUORATE_URLS"].split()
q = Quorate(urls, "python")
`;

function start(language: Language, source: string, urls: readonly string[]) {
  const own = { QUORATE_URLS: urls.join(" "), PYTHONDONTWRITEBYTECODE: "1", no_proxy: "*" };
  const options = { cwd: folder, env: { ...process.env, ...own } };
  return language === "sh"
    ? spawn("sh", ["-c", source], options)
    : spawn("python3", ["-c", PRELUDE + source], options);
}

async function assertPrints(
  language: Language,
  source: string,
  urls: readonly string[],
  expected: string,
): Promise<void> {
  const { stdout, stderr } = start(language, source, urls);
  const [output, errors] = await Promise.all([text(stdout), text(stderr)]);
  assert.equal(output, expected, `${output}\n${errors}`);
}

/** Starts a Python program that runs until the test ends. */
function startWorker(t: TestContext, source: string, urls: readonly string[]): void {
  const child = start("python", source, urls);
  child.stderr.pipe(process.stderr);
  t.after(() => child.kill("SIGKILL"));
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

describe("the example clients", { skip, timeout: 480_000 }, () => {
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

  for (const language of ["python", "sh"] as const)
    test(`[PRO-22] ${language}: the program in the README prints its comments`, async () => {
      const page = readFileSync(join(folder, "README.md"), "utf8");
      const source = page.split(`\`\`\`${language}\n`)[1]?.split("```")[0] ?? assert.fail();
      const comments = [...source.matchAll(/ {2}# (.*\n)/g)].map(([, line]) => line);
      await assertPrints(language, source, [url], comments.join(""));
      assert.equal(
        (await q.lock(language === "sh" ? "backup" : "orders/42").tryRun(() => {})).ok,
        true,
      );
    });

  for (const [language, source] of [
    ["python", 'print(q.call("counter/add", "python", by=1)["value"])'],
    ["sh", `./quorate.sh call counter/add '{"name":"sh","by":1}' | jq .value`],
  ] as const)
    test(`[PRO-22] ${language}: after a lost response, the next server repeats the first result`, async () => {
      await assertPrints(language, source, [await losingProxy(url), url], "1\n");
      assert.equal(await q.counter(language).get(), 1);
    });

  test("[PRO-22] python: an error is indefinite if any attempt may have had an effect", async () => {
    const source = `
for url in urls:
    try: Quorate([url], "python", retry_for_s=1).call("counter/add", "lost", by=1)
    except QuorateError as error: print(error.code, error.outcome)`;
    const urls = [`http://127.0.0.1:${await freePort()}`, await losingProxy(url)];
    await assertPrints("python", source, urls, "UNAVAILABLE definite\nUNAVAILABLE indefinite\n");
  });

  test("[PRO-22] sh: the exit code tells a held lock from an error and from the command's own code", async () => {
    const source = `./quorate.sh lock 'a "b"' 60000 ./quorate.sh lock 'a "b"' 1000 echo twice; echo $?
      ./quorate.sh lock a -1 echo invalid; echo $?
      ./quorate.sh lock a 60000 sh -c 'test $FENCING_TOKEN -gt 0 && exit 7'; echo $?`;
    await assertPrints("sh", source, [url], "1\n2\n7\n");
  });

  test("[PRO-22] python: a worker reports a failure, and keeps a job for longer than one claim", async (t) => {
    const queue = q.queue("slow", { keepResultMs: 60_000, retry: { attempts: 2, minMs: 1 } });
    const { id } = await queue.add("job");
    const source = `
def handler(job, lost):
    if job["attempt"] == 1: raise ValueError("first")
    time.sleep(5.5)
    return [lost.is_set(), q.call("queue/claim", "slow")["jobs"]]
q.work("slow", handler, claim_ms=5000)`;
    startWorker(t, source, [url]);
    assert.deepEqual(await queue.result(id), { ok: true, value: [false, []] });
  });

  test("[PRO-22] a Python and a TypeScript worker share a queue through the death of the leader", async (t) => {
    const KEYS = ["a", "b", "c", "d", "e", "f"];
    const log = join(cluster.directory, "runs");
    writeFileSync(log, "");
    const leader = await cluster.leader();
    const others = cluster.members.filter((each) => each !== leader);
    const source = `
def handler(job, lost):
    with open(${JSON.stringify(log)}, "a") as log: log.write(f"python {job['payload']}\\n")
q.work("shared", handler, claim_ms=5000)`;
    startWorker(t, source, [leader, ...others].map(urlOf));
    const queue = q.queue<string>("shared");
    queue.work(({ payload }) => appendFileSync(log, `typescript ${payload}\n`), { concurrency: 1 });

    const lines = (): string[] => readFileSync(log, "utf8").split("\n").slice(0, -1);
    const runs = (): string[][] => lines().map((line) => line.split(" "));
    let rounds = 0;
    /** Keeps several jobs of each key waiting, until both workers have run 20 more. */
    const addUntilBothWork = async (): Promise<void> => {
      const from = runs().length;
      const hasWorked = (name: string): boolean =>
        runs().filter(([by], at) => at >= from && by === name).length >= 20;
      const addRound = (round: number): Promise<unknown> =>
        Promise.all(KEYS.map((key) => queue.add(`${key} ${round}`, { key })));
      await until(
        async () => {
          while (rounds < runs().length / KEYS.length + 5) await addRound(rounds++);
          return hasWorked("python") && hasWorked("typescript");
        },
        () => lines().join(),
      );
    };
    await addUntilBothWork();
    await leader.kill();
    await cluster.leader(others);
    await addUntilBothWork();

    // A job may run again, but only before the next job of its key.
    const orderOf = (key: string): number[] =>
      runs()
        .flatMap(([, of, round]) => (of === key ? [Number(round)] : []))
        .filter((round, at, all) => round !== all[at - 1]);
    await until(
      () => KEYS.every((key) => orderOf(key).includes(rounds - 1)),
      () => lines().join(),
    );
    const expected = Array.from({ length: rounds }, (_, round) => round);
    for (const key of KEYS) assert.deepEqual(orderOf(key), expected, key);
    t.diagnostic(`${rounds * KEYS.length} jobs, ${runs().length} runs`);
  });
});
