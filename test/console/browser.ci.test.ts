/** Tests the console in Chromium. All suites share one browser, which is slow to start. */
import { after, before, describe } from "node:test";
import type { Browser } from "playwright-core";
import { isLong } from "../support/effort.ts";
import { findProgram, launch, type OpenTab, Tab } from "./browser.ts";
import { guest } from "./guest.ts";
import { hostileValues } from "./hostile-values.ts";
import { meshPage } from "./mesh-page.ts";
import { mounts } from "./mounts.ts";
import { noDeadEnds } from "./no-dead-ends.ts";
import { onCall } from "./on-call.ts";
import { overlaps } from "./overlaps.ts";
import { proxies } from "./proxies.ts";
import { questions } from "./questions.ts";
import { repeats } from "./repeats.ts";
import { runPage } from "./run-page.ts";
import { searchPage } from "./search-page.ts";

const skip = findProgram("chromium") === undefined && "install chromium";

describe("the console in a browser", { skip }, () => {
  let browser: Browser;
  before(
    async () => void (browser = await launch("--host-resolver-rules=MAP *.example 127.0.0.1")),
  );
  after(() => browser.close());
  const open: OpenTab = (options) => Tab.open(browser, options);
  for (const suite of [onCall, noDeadEnds]) suite(open);
  // The other suites would do the same as in the CI tier.
  if (isLong) return;
  for (const suite of [hostileValues, mounts, proxies, meshPage, runPage, searchPage]) suite(open);
  for (const suite of [repeats, overlaps, questions]) suite(open);
  guest(() => browser.newContext());
});
