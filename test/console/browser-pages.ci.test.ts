/** Tests single pages of the console, and the ways to serve it, in Chromium. */
import { inBrowser } from "./browser.ts";
import { guest } from "./guest.ts";
import { hostileValues } from "./hostile-values.ts";
import { meshPage } from "./mesh-page.ts";
import { mounts } from "./mounts.ts";
import { proxies } from "./proxies.ts";
import { runPage } from "./run-page.ts";
import { searchPage } from "./search-page.ts";

inBrowser("pages in a browser", (open, browser) => {
  for (const suite of [hostileValues, mounts, proxies, meshPage, runPage, searchPage]) suite(open);
  guest(() => browser().newContext());
});
