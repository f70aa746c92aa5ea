/** Replaces `platform.ts` in the edge bundle. These runtimes reach a store only through `fetch`. */
import { fail } from "../base/errors.ts";
import { isHttpUrl, redactUrl } from "./address.ts";
import { openOverHttp } from "./http-backend.ts";
import type { Platform } from "./platform.ts";

export const platform: Platform = {
  endsWorkWithRequest: true,
  detached: (start) => start(),
  defaultUrl: () => (globalThis as Partial<typeof globalThis>).process?.env["QUORATE_URL"],
  identity: (service = "worker") => ({ service, host: "edge", pid: 0 }),
  backendOf: (url, options) => {
    const label = redactUrl(url);
    // The runtime limits its own connections, and a call must not wait for another request's call.
    if (isHttpUrl(url))
      return {
        label,
        foreign: false,
        mayHaveSql: true,
        open: (signal) => openOverHttp(url, options, Infinity, signal),
      };
    throw fail("CONFIG", {
      object: `url ${label}`,
      what: "has a scheme that needs Node",
      remedy: "Give the https:// address of a Quorate server or of a protocol handler.",
    });
  },
  canCatch: () => false,
  closeOn: () => {},
};
