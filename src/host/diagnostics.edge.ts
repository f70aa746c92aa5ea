/** Replaces `diagnostics.ts` in the edge bundle. These runtimes have no diagnostics channels. */
import type { hostChannels as onNode } from "./diagnostics.ts";

interface Silent {
  readonly hasSubscribers: false;
  publish(): void;
}

const silent: Silent = { hasSubscribers: false, publish: () => {} };

export const hostChannels: Readonly<Record<keyof typeof onNode, Silent>> = {
  attempt: silent,
  acquire: silent,
  release: silent,
  limit: silent,
  outage: silent,
};
