/** The public types of `q.latch`. */
export type { LatchChange, LatchExplanation, LatchHandle, LatchOptions, Opened } from "./latch.ts";
