/** Starts Chromium for the console's tests and screenshots, and lists the views of the demo shop. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { after, before, describe } from "node:test";
import {
  type Browser,
  type BrowserContextOptions,
  chromium,
  type Locator,
  type Page,
} from "playwright-core";

export function findProgram(name: string): string | undefined {
  const folders = [...(process.env["PATH"] ?? "").split(delimiter), "/usr/sbin"];
  return folders.map((folder) => join(folder, name)).find(existsSync);
}

export function launch(...flags: readonly string[]): Promise<Browser> {
  const executablePath = findProgram("chromium") ?? "chromium";
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic", ...flags] });
}

/** Declares suites that share one browser, which is slow to start. */
export function inBrowser(
  name: string,
  declare: (open: OpenTab, browser: () => Browser) => void,
): void {
  describe(name, { skip: findProgram("chromium") === undefined && "install chromium" }, () => {
    let browser: Browser;
    before(async () => {
      browser = await launch("--host-resolver-rules=MAP *.example 127.0.0.1");
    });
    after(() => browser.close());
    declare(
      (options) => Tab.open(browser, options),
      () => browser,
    );
  });
}

/** One view of each page: its URL fragment, and a text that shows once it has loaded. */
export const VIEWS = {
  overview: ["#/", "run order-1003: "],
  queue: ["#/queue?name=emails", "Retry 9"],
  queues: ["#/queue?sort=Ready", "Drains in"],
  done: ["#/queue?name=documents&state=ended", "that have ended"],
  tenants: ["#/queue?name=imports&tenant=acme", "Largest tenants"],
  job: ["#/queue?name=emails&id=reminder/order-981", "Attempt 3 failed"],
  flow: ["#/queue?name=documents&id=order-1000", "packing slip.pdf"],
  saga: ["#/saga?name=place-order", "order-1003"],
  stuck: ["#/saga?name=place-order&id=order-1003", "3 attempts"],
  compensated: ["#/saga?name=place-order&id=order-1001", "undo reserve"],
  fanOut: ["#/saga?name=onboard-seller&id=acme", "of 400 items done"],
  schedule: ["#/schedule?name=sales-report", "Next runs"],
  group: ["#/group?name=price-feeds", "8 more partitions"],
  topic: ["#/topic?name=page-views", "/teapot"],
  document: ["#/document?name=pages/returns", "first draft"],
  lock: ["#/lock?name=stock/teapot", "Waiters"],
  limit: ["#/limit?name=checkout", "At the limit"],
  config: ["#/config?name=flags", "freeShippingCents"],
  shards: ["#/shards?name=carts", "mia"],
  registry: ["#/registry?name=search", "10.0.1.3:9200"],
  sequence: ["#/sequence?name=invoices", "order-999"],
  waits: ["#/waits", "Probably a deadlock"],
  store: ["#/store", "queue emails"],
  search: ["#/search?search=s", "stock/teapot"],
  empty: ["#/semaphore", "curl"],
} as const;

export type OpenTab = (options?: BrowserContextOptions) => Promise<Tab>;

/** A page with its own storage. Disposing of it fails if the page has reported an error. */
export class Tab implements AsyncDisposable {
  readonly page: Page;
  /** The URL of each request. */
  readonly requests: string[] = [];
  readonly #errors: string[] = [];

  private constructor(page: Page) {
    this.page = page;
    // After a slow request, a view rests five times as long. A busy machine needs this much.
    page.setDefaultTimeout(90_000);
    page.on("request", (request) => this.requests.push(request.url()));
    page.on("pageerror", (error) => this.#errors.push(String(error)));
    // This includes violations of the content security policy. A failed request is no bug.
    page.on("console", (message) => {
      if (message.type() === "error" && !/status of 40[134]|ERR_FAILED/.test(message.text()))
        this.#errors.push(message.text());
    });
  }

  static async open(browser: Browser, options?: BrowserContextOptions): Promise<Tab> {
    return new Tab(await browser.newPage(options));
  }

  async show(base: string, [fragment, text]: readonly [string, string]): Promise<void> {
    await this.page.goto(base + fragment);
    await this.sees(text);
  }

  async sees(text: string | RegExp): Promise<void> {
    const shown = this.page.getByText(text).filter({ visible: true }).first();
    await shown.waitFor().catch(async () => {
      assert.fail(`${text} is not on this page:\n${await this.page.locator("body").innerText()}`);
    });
  }

  link(name: string | RegExp): Locator {
    return this.page.locator("main").getByRole("link", { name }).first();
  }

  /** Finds a button of the open dialog, or else of the page. */
  button(name: string): Locator {
    return this.page.getByRole("button", { name, exact: true }).last();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const errors = [...this.#errors];
    await this.page.close();
    assert.deepEqual(errors, []);
  }
}
