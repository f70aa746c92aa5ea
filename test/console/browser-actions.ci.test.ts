/** Tests that an action in the console has one effect, on what the page has shown. */
import { inBrowser } from "./browser.ts";
import { overlaps } from "./overlaps.ts";
import { questions } from "./questions.ts";
import { repeats } from "./repeats.ts";

inBrowser("actions in a browser", (open) => {
  for (const suite of [repeats, overlaps, questions]) suite(open);
});
