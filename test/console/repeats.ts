/** A browser repeats a POST by itself if its reused connection breaks before the response. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect as dial, createServer } from "node:net";
import { test, type TestContext } from "node:test";
import { build } from "esbuild";
import { protocolHandler } from "../../src/protocol/handler.ts";
import { connect } from "../../src/sdk/index.ts";
import { startServer } from "../../src/server/index.ts";
import { byToken, listen } from "../backends/http/gateway.ts";
import type { OpenTab, Tab } from "./browser.ts";

/** Starts a proxy that breaks the connection of the first call of `method`, instead of passing on its response. */
async function startProxy(
  t: TestContext,
  port: number,
  method: string,
  meanwhile = async () => {},
) {
  const seen = { url: "", calls: 0 };
  const proxy = createServer((client) => {
    const upstream = dial(port, "127.0.0.1").on("error", () => {});
    let breaks = false;
    client.on(
      "data",
      (part) => (breaks ||= part.includes(`POST /v1/${method}`) && ++seen.calls === 1),
    );
    client.on("error", () => {}).pipe(upstream);
    upstream.on("data", (part) => {
      if (!breaks) return void client.write(part);
      upstream.destroy();
      void meanwhile().then(() => client.destroy());
    });
    t.after(() => [client, upstream].forEach((each) => each.destroy()));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close());
  seen.url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/`;
  return seen;
}

async function openMethod(tab: Tab, base: string, name: RegExp): Promise<void> {
  await tab.show(base, ["#/counter?name=sales", "All methods"]);
  await tab.button("All methods").click();
  await tab.page.getByRole("button", { name }).last().click();
}

/** Clicks the dialog's button, and waits until its method has succeeded. */
export async function submit(tab: Tab, title: string): Promise<void> {
  const path = `/counter/${title.toLowerCase().split(" ")[0]}`;
  const answered = tab.page.waitForResponse((each) => each.url().includes(path) && each.ok());
  await tab.button(title).click();
  await answered;
}

export async function prepareAdd(tab: Tab, base: string): Promise<void> {
  await openMethod(tab, base, /^Add/);
  await tab.page.getByRole("dialog").getByLabel(/^By/).fill("2");
}

export function repeats(open: OpenTab): void {
  test("[CONSOLE-12] an action that the browser repeats has one effect", async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    t.after(() => server.close());
    await using q = await connect(server.url);
    await q.counter("sales").add(1);
    const proxy = await startProxy(t, Number(new URL(server.url).port), "counter/add");
    await using tab = await open();
    await prepareAdd(tab, proxy.url);
    await submit(tab, "Add");
    assert.deepEqual([proxy.calls, await q.counter("sales").get()], [2, 3]);
  });

  test("[CONSOLE-12] a reset that the browser repeats keeps what was added meanwhile", async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    t.after(() => server.close());
    await using q = await connect(server.url);
    await q.counter("sales").add(100);
    const add = async (): Promise<void> => void (await q.counter("sales").add(5));
    const proxy = await startProxy(t, Number(new URL(server.url).port), "counter/reset", add);
    await using tab = await open();
    await openMethod(tab, proxy.url, /^Reset/);
    await submit(tab, "Reset");
    assert.deepEqual([proxy.calls, await q.counter("sales").get()], [2, 5]);
  });

  test("[CONSOLE-12] a pause that the browser repeats does not undo a later resume", async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    t.after(() => server.close());
    await using q = await connect(server.url);
    const jobs = q.queue("jobs");
    await jobs.add(1);
    const resume = async (): Promise<void> => void (await jobs.resume());
    const proxy = await startProxy(t, Number(new URL(server.url).port), "queue/pause", resume);
    await using tab = await open();
    await tab.show(proxy.url, ["#/queue?name=jobs", "Pause"]);
    await tab.button("Pause").click();
    await tab.sees("Pause: done");
    assert.deepEqual([proxy.calls, (await jobs.explain()).paused], [2, false]);
  });

  test("[CONSOLE-12] if only the browser's repetition is refused, a second click has no second effect", async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0" });
    t.after(() => server.close());
    await using q = await connect(server.url);
    await q.counter("sales").add(1);
    const tab = await open();
    t.after(() => tab.page.close());
    const json = { code: "OVERLOADED", outcome: "definite", detail: "is busy" };
    await tab.page.route(
      "**/v1/counter/add*",
      (route) => route.fetch().then(() => route.fulfill({ status: 429, json })),
      { times: 1 },
    );
    await prepareAdd(tab, `${server.clientUrls[0]}/`);
    await tab.button("Add").click();
    await tab.sees("is busy");
    await tab.sees("the first request may have taken effect");
    await submit(tab, "Add");
    assert.equal(await q.counter("sales").get(), 3);
  });

  test("[CONSOLE-12] if the store refuses an idempotency key, the person decides to act without it", async (t) => {
    const server = await startServer({ listen: "127.0.0.1:0", quotaBytes: 1 << 20 });
    t.after(() => server.close());
    await using q = await connect(server.url);
    await q.counter("sales").add(1);
    for (const bytes of [20_000, 500, 0]) {
      const put = (at: number) => q.kv.put(`${bytes}/${at}`, "v".repeat(bytes));
      for (let at = 0; await put(at).then(Boolean, () => false);) at++;
    }
    const tab = await open();
    t.after(() => tab.page.close());
    await prepareAdd(tab, `${server.clientUrls[0]}/`);
    await tab.button("Add").click();
    await tab.sees("can then run twice");
    assert.equal(await q.counter("sales").get(), 1);
    await submit(tab, "Add without a key");
    assert.equal(await q.counter("sales").get(), 3);
  });

  test("[HTB-17] the SDK in a browser can connect only with permission to read", async (t) => {
    await using store = await connect("memory:");
    await store.namespace("a").kv.put("key", "value");
    const { node } = protocolHandler(store, { authorize: byToken });
    const site = await listen((request, response) => {
      if (request.method === "POST") void node(request, response);
      else response.setHeader("content-type", "text/html").end("<body>");
    });
    t.after(() => site.close());
    const contents = `import { connect } from "quorate";
      const read = (token) => connect(location.origin, { token })
        .then((q) => q.kv.get("key")).then(({ value }) => value, ({ code }) => code);
      globalThis.result = Promise.all(["read.a", "write.a"].map(read));`;
    const stdin = { contents, resolveDir: import.meta.dirname };
    const { outputFiles } = await build({ stdin, bundle: true, platform: "browser", write: false });
    await using tab = await open();
    await tab.page.goto(site.url());
    const result = await tab.page.evaluate(`${outputFiles[0]?.text ?? ""}; result`);
    assert.deepEqual(result, ["value", "PERMISSION_DENIED"]);
  });
}
