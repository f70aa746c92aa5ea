/** Builds the documentation site under a path prefix, and uses it in Chromium. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import express from "express";
import type { Browser } from "playwright-core";
import { findProgram, launch, Tab } from "../../console/browser.ts";
import { assertAccessible } from "../../console/on-call.ts";
import { until } from "../../support/until.ts";
import { widgets } from "./widgets.ts";

const root = join(import.meta.dirname, "../../../..");
const tool = join(root, "dist/tools/docs.js");
const skip = findProgram("chromium") === undefined && "install chromium";

describe("the documentation site", { skip }, () => {
  let folder: string;
  let browser: Browser;
  let server: Server;
  let base: string;

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), "quorate-site-"));
    execFileSync(process.execPath, [tool, "build", "--base", "/prefix/", "--outDir", folder]);
    server = express().use("/prefix", express.static(folder)).listen(0, "127.0.0.1");
    await once(server, "listening");
    base = `http://127.0.0.1:${(server.address() as AddressInfo).port}/prefix/`;
    browser = await launch();
  });

  after(async () => {
    await browser?.close();
    server?.close();
    rmSync(folder, { recursive: true, force: true });
  });

  /** Opens a page, and waits until its script handles clicks. */
  async function open(path: string): Promise<Tab> {
    const tab = await Tab.open(browser, { permissions: ["clipboard-read", "clipboard-write"] });
    await tab.page.goto(base + path);
    await tab.page.waitForFunction("document.querySelector('#app').__vue_app__ !== undefined");
    return tab;
  }

  test("[SITE-1] every link of the built site leads to a file, and its anchor to an element", () => {
    const files = new Set(readdirSync(folder, { recursive: true, encoding: "utf8" }));
    const names = [...files].filter((name) => name.endsWith(".html"));
    const pages = new Map(names.map((name) => [name, readFileSync(join(folder, name), "utf8")]));
    const broken = [...pages].flatMap(([name, html]) =>
      [...html.matchAll(/<(?:a|img) [^>]*?(?:href|src)="(?![a-z]+:)([^"]*)"/g)].flatMap(
        ([, link = ""]) => {
          const { pathname, hash } = new URL(link, base + name);
          const file = pathname.replace(/\/$/, "/index.html").replace(/^\/prefix\//, "");
          const id = ` id="${decodeURI(hash.slice(1))}"`;
          const isFound = hash === "" ? files.has(file) : pages.get(file)?.includes(id);
          return isFound && pathname.startsWith("/prefix/") ? [] : `${name}: ${link}`;
        },
      ),
    );
    assert.deepEqual(broken, []);
  });

  test("[SITE-2] the sidebar has the pages of the index, and leads to them", async () => {
    await using tab = await open("guide/queue.html");
    const sidebar = tab.page.locator(".VPSidebar");
    const titles = await sidebar.locator("a").allTextContents();
    const index = readFileSync(join(root, "docs/README.md"), "utf8");
    const listed = [...index.matchAll(/^- \[(.*?)\]\([^)#]*\.md\)/gm)];
    assert.ok(listed.length > 50);
    for (const [, title = ""] of listed)
      assert.ok(titles.includes(title.replaceAll("`", "")), title);
    await sidebar.locator('a[href$="/guide/cron.html"]').click();
    await tab.page.locator(".vp-doc._prefix_guide_cron").waitFor();
  });

  test("[SITE-3] the home page has the README's program and picture, all from its own origin", async () => {
    await using tab = await open("");
    const [, program = ""] =
      /```ts\n([^]*?)\n```/.exec(readFileSync(join(root, "README.md"), "utf8")) ?? [];
    assert.equal(await tab.page.locator(".language-ts code").first().textContent(), program);
    await tab.page.waitForFunction("document.querySelector('img[src$=png]').naturalWidth > 0");
    await tab.page.getByRole("link", { name: "Get started" }).click();
    await tab.page.locator(".VPSidebar .is-active").first().waitFor();
    assert.deepEqual(
      tab.requests.filter((url) => !url.startsWith(base)),
      [],
    );
  });

  test("[SITE-3] braces and angle brackets are text, not a template", async () => {
    await using tab = await open("internals/spec/site.html");
    await tab.sees("{{ name }} or Promise<{{ a }}> appears as written");
  });

  test("[SITE-4] the search finds words and methods, and opens a result by keyboard", async () => {
    await using tab = await open("");
    await tab.page.keyboard.press("/");
    const results = tab.page.locator("#localsearch-list a");
    for (const [words, page] of [
      ["idempotency", "guide/webhook-twice"],
      ["fencing token", "guide/concepts"],
      ["multi-tenant", "guide/tenants"],
      ["tryRun", "reference/"],
    ] as const) {
      await tab.page.locator("#localsearch-input").fill("");
      await results.first().waitFor({ state: "detached" });
      await tab.page.locator("#localsearch-input").fill(words);
      await results
        .and(tab.page.locator(`[href*="${page}"]`))
        .first()
        .waitFor();
      assert.equal(await results.and(tab.page.locator('[href*="/internals/"]')).count(), 0);
    }
    const first = await results.first().getAttribute("href");
    await tab.page.keyboard.press("Enter");
    await tab.page.waitForURL(new URL(first ?? "", base).href);
  });

  test("[SITE-8] pages pass axe, light and dark, and fit a phone", async () => {
    for (const [path, text] of [
      ["", "Get started"],
      ["guide/cron.html", "schedule"],
      ["lab/run.html?unsafe=1", "VIOLATED"],
      ["guide/advisor.html?how=jobs", "Copy program"],
    ] as const) {
      await using tab = await open(path);
      await tab.sees(text);
      // Otherwise axe could read a color in the middle of its transition.
      await tab.page.addStyleTag({ content: "* { transition: none !important }" });
      await assertAccessible(tab, ["minor", "moderate"]);
      await tab.page.emulateMedia({ colorScheme: "dark" });
      await tab.page.locator("html.dark").waitFor();
      await assertAccessible(tab, ["minor", "moderate"]);
      await tab.page.setViewportSize({ width: 360, height: 700 });
      assert.equal(await tab.page.evaluate("document.documentElement.scrollWidth"), 360, path);
    }
  });

  widgets(open);

  test("[SITE-3] without arguments, `npm run docs` serves the pages and the lab", async (t) => {
    const child = spawn(process.execPath, [tool], { env: { ...process.env, NO_COLOR: "1" } });
    t.after(() => child.kill("SIGKILL"));
    let output = "";
    for (const stream of [child.stdout, child.stderr])
      stream.on("data", (data) => (output += data));
    const address = await until(
      () => /http:\/\/localhost:\d+\//.exec(output)?.[0],
      () => output,
    );
    await using tab = await Tab.open(browser);
    tab.page.setDefaultTimeout(120_000);
    await tab.show(address, ["lab/run.html?unsafe=1", "Invariant VIOLATED"]);
  });
});
