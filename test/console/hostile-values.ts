/**
 * Markup in stored values and in links must stay text, even without the content security policy.
 *
 * Source: sidekiq/sidekiq#1297, Parallels/rq-dashboard#526, resque/resque#1946.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect, define, type Quorate, steps } from "../../src/sdk/index.ts";
import { type RunningServer, startServer } from "../../src/server/index.ts";
import { until } from "../support/until.ts";
import type { OpenTab, Tab } from "./browser.ts";

const EVIL = `javascript:ran=1//"'><img src=x onerror=ran=1><a href=javascript:ran=1>x</a>`;
const evil = encodeURIComponent(EVIL);

/** Tooltips are `title` attributes, so this covers them too. */
async function assertInert({ page }: Tab): Promise<void> {
  const found = await page.evaluate(`[
    globalThis.ran,
    ...document.body.querySelectorAll("img, script, [onerror], a:not([href^='#/'])"),
  ].filter(Boolean).map(String)`);
  assert.deepEqual(found, [], page.url());
}

function failure(): Error {
  return Object.assign(new Error(EVIL), { stack: `Error\n    at ${EVIL}` });
}

/** Puts the markup into each name, id, payload, result, error, stack and log. */
async function fill(q: Quorate): Promise<void> {
  const [data, retry] = [{ [EVIL]: EVIL }, { attempts: 1 }];
  const queue = q.queue(EVIL, { retry, keepResultMs: 600_000 });
  await queue.add(data, { id: EVIL, children: [{ payload: "child" }] });
  queue.work(({ payload, log, progress }) => {
    if (payload === "child") return data;
    log(EVIL);
    progress(data);
    throw failure();
  });
  const Saga = define.saga(EVIL, { retry });
  const fail = (): Promise<never> => Promise.reject(failure());
  q.saga(Saga).work(
    steps(Saga)
      .pivot("first", { run: () => data })
      .step("second", { run: fail }),
  );
  await (await q.saga(Saga).start(data, { id: EVIL })).result();
  q.schedule(EVIL, { delayMs: 1, retry }).work(fail);
  await q.config(EVIL).set(data);
  await q.namespace(EVIL).counter(EVIL).add(1);
  await until(
    async () => (await queue.explain()).failed === 1,
    () => "the job to fail",
  );
}

export function hostileValues(open: OpenTab): void {
  describe("hostile values", () => {
    let server: RunningServer;
    let base: string;
    before(async () => {
      server = await startServer({ listen: "127.0.0.1:0" });
      base = `${server.clientUrls[0]}/`;
    });
    after(() => server.close());

    test("[CONSOLE-7] markup in stored values is shown as text on every page", async () => {
      const logger = { warn: (): void => {} };
      await using q = await connect(server.url, { service: EVIL, logger });
      await using other = await connect(server.url, { service: `${EVIL}2`, logger });
      await fill(q);
      await q.lock(EVIL, { label: EVIL }).acquire();
      await other.lock(`${EVIL}2`).acquire();
      void Promise.allSettled([q.lock(`${EVIL}2`).acquire(), other.lock(EVIL).acquire()]);

      await using tab = await open({ bypassCSP: true });
      for (const view of [
        ["#/", `behind ${EVIL}`],
        ["#/queue", EVIL],
        [`#/queue?name=${evil}`, "Retry 1"],
        [`#/saga?name=${evil}`, `Error: ${EVIL}`],
        [`#/saga?name=${evil}&id=${evil}`, "Timeline"],
        [`#/schedule?name=${evil}`, "Attempt 1 failed"],
        [`#/config?name=${evil}`, "Value"],
        [`#/lock?name=${evil}`, `behind ${EVIL}`],
        ["#/waits", "Probably a deadlock"],
        ["#/store", `namespace ${EVIL}`],
        [`#/queue?name=${evil}&id=${evil}`, "Children"],
      ] as const) {
        await tab.show(base, view);
        await tab.sees(EVIL);
        await assertInert(tab);
      }
      await tab.button("Namespace").click();
      await tab.page.getByRole("banner").getByRole("link", { name: EVIL }).waitFor();
      await assertInert(tab);
      await tab.button("Delete").click();
      await tab.sees("It cannot be undone.");
      await assertInert(tab);
    });

    test("[CONSOLE-7] markup in a link is shown as text, also by the routes that return no page", async () => {
      await using tab = await open({ bypassCSP: true });
      for (const view of [
        [`#/search?search=${evil}&namespace=x${evil}`, `No name contains “${EVIL}”`],
        [`#/queue?name=x${evil}&id=${evil}`, "This job is not stored"],
        [`#/${evil}`, "There is no such page"],
      ] as const) {
        await tab.show(base, view);
        await assertInert(tab);
      }
      const paths = [
        `v1/lock?name=${evil}`,
        `v1/objects?kind=${evil}`,
        `v1/${evil}`,
        `?asset=${evil}`,
        evil,
        "metrics",
      ];
      for (const path of paths) {
        const response = await fetch(base + path, { headers: { accept: "text/html" } });
        await response.arrayBuffer();
        assert.equal(response.headers.get("x-content-type-options"), "nosniff", path);
        assert.match(response.headers.get("content-type") ?? "", /^text\/plain|json/, path);
      }
    });
  });
}
