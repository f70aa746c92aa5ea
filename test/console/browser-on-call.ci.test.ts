/** Follows a person on call through the console, in Chromium. */
import { inBrowser } from "./browser.ts";
import { noDeadEnds } from "./no-dead-ends.ts";
import { onCall } from "./on-call.ts";

inBrowser("on call in a browser", (open) => {
  onCall(open);
  noDeadEnds(open);
});
