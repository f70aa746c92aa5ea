/** What the web site, the processes and the dashboard send each other. */

export interface Click {
  readonly id: number;
  readonly page: string;
  /** When the visitor clicked, in ms since 1970. */
  readonly atMs: number;
}

/** Asks for the clicks of one web server, starting with number `from`. */
export interface FeedRequest {
  readonly server: number;
  readonly from: number;
}

export interface Feed {
  readonly clicks: readonly Click[];
  /** True once the clicks of all servers are published, and no more will come. */
  readonly hasEnded: boolean;
}

/** `position` is the message's position in its topic. The dashboard ignores a repeated one. */
export interface WindowReport {
  readonly position: number;
  readonly page: string;
  readonly startMs: number;
  readonly clicks: number;
}

export interface LateReport {
  readonly position: number;
  readonly id: number;
}

export const WINDOW_MS = 1_000;

export function windowStart(atMs: number): number {
  return Math.floor(atMs / WINDOW_MS) * WINDOW_MS;
}
