/** One workflow with a loop, a fan-out and a child, written as a user writes it: without a cast. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, define, steps } from "../../../../src/sdk/index.ts";
import { eventually } from "../../assignment/queue/fixture.ts";

interface Page {
  readonly next?: number;
}

const Billing = define.saga<{ workspace: string }, { account: { plan: string } }>("billing");
const Onboard = define.saga<{ users: string[] }, { import: Page; activate: string }>("onboard");

async function start(onPage: (page: number) => unknown) {
  const [q, log] = [await connect("memory:"), new Array<string>()];
  const importPage = async (page = 1): Promise<Page> => {
    await onPage(page);
    log.push(`page ${page}`);
    return page < 30 ? { next: page + 1 } : {};
  };
  const onboard = steps(Onboard)
    .step("workspace", { run: () => ({ workspace: "w1" }), compensate: () => log.push("drop") })
    .repeat("import", {
      run: ({ previous }) => importPage(previous?.next),
      until: ({ result }) => !result.next,
      compensate: ({ keys }) => log.push(`undo ${[...keys].length} pages`),
    })
    .each("invite", {
      items: ({ input }) => input.users,
      concurrency: 20,
      run: ({ item, results }) => ({ link: `${results.workspace.workspace}/${item.trim()}` }),
      compensate: ({ result }) => log.push(`revoke ${result?.link}`),
    })
    .child("billing", { saga: Billing, input: ({ results }) => results.workspace })
    .pivot("activate", {
      run: ({ results }) =>
        `${results.invite.map(({ link }) => link).join()} ${results.billing.account.plan}`,
    });
  q.saga(Billing).work(steps(Billing).step("account", { run: () => ({ plan: "pro" }) }));
  q.saga(Onboard).work(onboard);
  const run = await q.saga(Onboard).start({ users: ["ann", "bob"] });
  return { runs: q.saga(Onboard), run, log, [Symbol.asyncDispose]: () => q.close() };
}

test("[SAG-50] one saga imports all pages, invites each user and waits for a child", async () => {
  await using started = await start(() => {});
  const end = await started.run.result();
  assert.equal(end.ok ? end.results.activate : end.why, "w1/ann,w1/bob pro");
  assert.equal(started.log.length, 30);
});

test("[SAG-58] a cancellation at page 4 of 30 waits for that page, and no later page begins", async () => {
  let finishPage: (() => void) | undefined;
  await using started = await start(
    (page) => page === 4 && new Promise<void>((done) => (finishPage = done)),
  );
  const { runs, run, log } = started;
  await eventually("page 4", () => finishPage !== undefined);
  assert.equal((await runs.cancel(run.id)).ok, true);
  assert.match((await runs.get(run.id))?.why ?? "", /^round 4 of step import is running/);
  assert.deepEqual(log, ["page 1", "page 2", "page 3"]);
  finishPage?.();
  assert.equal((await run.result()).ok, false);
  assert.deepEqual(log.slice(3), ["page 4", "undo 4 pages", "drop"]);
});

test("[SAG-50] the results of loops, fan-outs and retired steps have their types", async () => {
  await using q = await connect("memory:");
  const Typed = define.saga<number>("typed");
  const list = steps(Typed)
    .repeat<"named", { n: number }>("named", {
      run: ({ previous }) => ({ n: (previous?.n ?? 0) + 1 }),
      until: ({ result }) => result.n === 2,
    })
    .repeat("poll", { run: ({ round }) => ({ round }), until: ({ result }) => result.round === 3 })
    .each("dates", {
      items: () => [new Date(0)],
      run: ({ item }) => item.length,
      onFailure: "collect",
    })
    .each("void", { items: () => [1], run: () => {}, when: () => true })
    .each("runs", {
      items: ({ input }) => [input],
      saga: Billing,
      input: ({ item }) => ({ workspace: item.toFixed(1) }),
    })
    .step("old", { run: () => 1, retired: true })
    .step("all", {
      run: ({ results: { named, poll, dates, runs, old, void: none } }) => [
        named.n + poll.round,
        dates.map((each) => (each.ok ? each.result + 1 : each.error.length)),
        runs.map(({ account }) => account.plan),
        String(old ?? (undefined satisfies typeof old)),
        none satisfies null[] | undefined,
      ],
    });
  q.saga(Typed).work(list);
  q.saga(Billing).work(
    steps(Billing).step("account", { run: ({ input }) => ({ plan: input.workspace }) }),
  );
  const end = await (await q.saga(Typed).start(7)).result();
  assert.deepEqual(end.ok ? end.results["all"] : end, [5, [25], ["7.0"], "undefined", [null]]);
});
