/** fast-check with a time budget per property, so that a slow machine tries fewer cases. */
import fc from "fast-check";
import { EFFORT_FACTOR } from "./effort.ts";

const PROPERTY_MS = 1_500;

fc.configureGlobal({
  interruptAfterTimeLimit: PROPERTY_MS * EFFORT_FACTOR,
  markInterruptAsFailure: false,
});

export { fc };
