/** One crawler process. The runner restarts it after each kill. */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, define } from "quorate";
import { bloomFilter } from "quorate/structures";
import { CRAWL_DELAY_MS, domainOf, SEEDS } from "./sites.ts";

const { WEB = "", ARCHIVE = "", UNSAFE } = process.env;
const isProtected = UNSAFE === undefined;
const Pages = define.queue<{ readonly page: string; readonly visit: string }>("pages", {
  // Only one job per key runs at a time, across all processes.
  key: isProtected ? ({ page }) => domainOf(page) : undefined,
  claimMs: 2_000,
  retry: { attempts: 20, minMs: 100, maxMs: 500 },
});

const q = await connect();
const pages = q.queue(Pages);
// The filter is deliberately too small, so that even a short run has many false positives.
const seen = bloomFilter({ capacity: 100, falsePositiveRate: 0.1 });

async function isStored(page: string): Promise<boolean> {
  return isProtected && (await q.kv.get(`stored/${page}`)) !== undefined;
}

async function discover(page: string): Promise<void> {
  // The filter has false positives, so skip a page only if the exact check agrees.
  if (seen.has(page) && (await isStored(page))) return;
  seen.add(page);
  await pages.add({ page, visit: randomUUID() }, { id: page });
}

await Promise.all(SEEDS.map(discover));
console.log("ready");
await pages.work(
  async ({ payload: { page, visit }, signal }) => {
    // Another process may have stored this page already.
    if (await isStored(page)) return;
    await sleep(CRAWL_DELAY_MS, undefined, { signal });
    const response = await fetch(`${WEB}/${page}`, { signal });
    const links = (await response.json()) as readonly string[];
    await Promise.all(links.map(discover));
    await fetch(ARCHIVE, { method: "POST", body: JSON.stringify({ page, visit }), signal });
    // Mark the page as stored last, so that a crash loses neither the page nor its links.
    await q.kv.put(`stored/${page}`, visit);
  },
  { concurrency: 20 },
).done;
