/** Property tests: fast-check with a budget of time for each property, so that a slow machine tries fewer cases. */
import fc from "fast-check";
import { isLong } from "./effort.ts";

const PROPERTY_MS = 1_500;

if (!isLong)
  fc.configureGlobal({ interruptAfterTimeLimit: PROPERTY_MS, markInterruptAsFailure: false });

export { fc };
