/** Runs the tests of a topic's log on every backend. */
import { variants } from "../variants.ts";
import { topicConformance } from "./topic.ts";

for (const variant of variants) topicConformance(variant);
