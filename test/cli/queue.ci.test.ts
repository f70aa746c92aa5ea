/** Tests `quorate queue` from a shell. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { type Claimed, connect } from "../../src/sdk/index.ts";
import { Shell } from "./shell.ts";
import { eventually, gate } from "../mechanisms/assignment/queue/fixture.ts";

test("[QUE-46] add rejects malformed JSON and accepts other text unchanged", async () => {
  await using shell = new Shell();
  const run = (line: string) => shell.run(`quorate --url file:./data queue emails ${line}`);
  for (const broken of ["{to:ann}", " [1,"]) {
    const { code, stderr } = await run(`add '${broken}'`);
    assert.notEqual(code, 0);
    assert.match(stderr, /begins like JSON/);
  }
  await run("add 'to {ann}'");
  await run(`add '"[draft]"'`);
  const { stdout } = await run("list -o json");
  const { items } = JSON.parse(stdout) as { items: { payload: unknown }[] };
  assert.deepEqual(
    items.map(({ payload }) => payload),
    ["to {ann}", "[draft]"],
  );
});

test("[WRK-9] get prints one block per attempt, and list leaves the history out", async () => {
  await using shell = new Shell();
  await using q = await connect(`file:${shell.directory}/data`);
  const emails = q.queue("emails", { retry: { attempts: 2, minMs: 1 }, keepResultMs: 60_000 });
  emails.work(({ attempt }) => assert.fail(`cause ${attempt}`), { onError: () => {} });
  await emails.result((await emails.add({ to: '"ann"' })).id);
  const run = (line: string) => shell.run(`quorate --url file:./data queue emails ${line}`);
  const [{ stdout: job }, { stdout: list }] = await Promise.all([run("get '#1'"), run("list")]);
  assert.match(
    job,
    /\{"to":"\\"ann\\""\}.*\n {2}attempt 1, .*cause 1\n {6}at [^]*\n {2}attempt 2, /,
  );
  assert.match(list, /cause 2/);
  assert.doesNotMatch(list, /cause 1/);
});

test("[POL-3] the CLI adds, claims and explains with the policy of each stage of a deployment", async () => {
  await using shell = new Shell();
  await using q = await connect(`file:${shell.directory}/data`);
  const run = async (line: string): Promise<string> =>
    (await shell.run(`quorate --url file:./data queue emails ${line}`)).stdout;
  const emails = q.queue("emails");
  // Each worker is busy with one job until it is stopped.
  const pod = async (n: number): Promise<() => Promise<void>> => {
    const [stop, started] = [new AbortController(), gate()];
    const own = q.queue("emails", { concurrency: 3 + n, retry: { attempts: n }, claimMs: 6_000 });
    const handle = async (): Promise<void> =>
      void (started.open(), await once(stop.signal, "abort"));
    const { done } = own.work(handle, { signal: stop.signal, drainMs: 0 });
    await started.opened;
    return () => (stop.abort(), done);
  };
  const assertInForce = async (n: number): Promise<void> => {
    await run("add probe --priority 1");
    const { jobs } = JSON.parse(await run("claim --limit 20 -o json")) as Claimed<unknown>;
    assert.deepEqual([jobs[0]?.maxAttempts, (await emails.explain()).running], [n, 3 + n]);
    for (const { claimId } of jobs) await emails.complete(claimId);
  };
  await emails.addMany(Array.from({ length: 40 }, () => ({ payload: 0 })));
  const endOld = await pod(1);
  await assertInForce(1);
  const endNew = await pod(2);
  await assertInForce(2);
  await endOld();
  const endAgain = await pod(1);
  await assertInForce(2);
  await endNew();
  await eventually("the rollback", async () => (await emails.explain()).policy?.concurrency === 4);
  await assertInForce(1);
  await run("override --rate 50/s");
  const endNewer = await pod(3);
  await assertInForce(3);
  assert.match(await run("explain"), /policy.*"concurrency":6[^]*override.*50\/s/);
  await run(`override --per-tenant '{"concurrency":1}'`);
  assert.match(await run("set-policy '{}' --dry-run"), /"concurrency":6[^]*perTenant/);
  await run(`set-policy '{"concurrency":9}' --yes`);
  await run("clear-override");
  const { policy, override } = await emails.explain();
  assert.deepEqual([policy, override], [{ concurrency: 9 }, undefined]);
  await Promise.all([endAgain(), endNewer()]);
});
