/** The public types of `q.inbox`. */
export type { InboxHandle, InboxOptions } from "./inbox.ts";
