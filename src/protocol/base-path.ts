/** The path in front of the protocol's routes. */
import { fail } from "../base/errors.ts";

/** Returns the path without its trailing slash. Throws CONFIG unless it is a plain path. */
export function parseBasePath(basePath = "/"): string {
  if (/^\/[\w./~@-]*$/.test(basePath)) return basePath.replace(/\/$/, "");
  const what = `${JSON.stringify(basePath)} is not a plain path`;
  throw fail("CONFIG", { object: "basePath", what, remedy: "Give a path such as /ops/quorate." });
}

/** Removes a parsed base path from a URL of the protocol or the console. Other URLs stay. */
export function withoutBasePath(url = "/", basePath: string): string {
  if (!url.startsWith(basePath)) return url;
  const rest = url.slice(basePath.length).replace(/^(?=\?|$)/, "/");
  return /^\/(v1\/|(v1)?(\?|$))/.test(rest) ? rest : url;
}
