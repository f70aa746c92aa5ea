/** Finds a proxy that the runtime's HTTP client would ignore. It would then connect directly. */
import { fail } from "../base/errors.ts";

export interface ProxySettings {
  /** The variables that name a proxy for the URL. One usable proxy is enough. */
  readonly names: readonly string[];
  readonly read: (name: string) => string | undefined;
  readonly usable: RegExp;
  /** Completes "whose URL" in the message. */
  readonly problem: string;
}

/** Returns CONFIG if no given proxy is usable, unless `NO_PROXY` names the host. */
export function proxyError(url: string, settings: ProxySettings): Error | undefined {
  const { names, read, usable, problem } = settings;
  const given = names.filter((name) => read(name));
  if (given.length === 0 || given.some((name) => usable.test(read(name) ?? ""))) return undefined;
  const what = `cannot use the proxy in ${given[0]}, whose URL ${problem}`;
  return unlessDirect(url, read, { what, remedy: "Use an HTTP proxy." });
}

/** Returns CONFIG, unless `NO_PROXY` names the host. */
export function unlessDirect(
  url: string,
  read: ProxySettings["read"],
  { what, remedy }: { readonly what: string; readonly remedy: string },
): Error | undefined {
  const { protocol, hostname, port } = new URL(url);
  const direct = ["*", hostname, `${hostname}:${port || (protocol === "https:" ? 443 : 80)}`];
  const entries = (read("no_proxy") || read("NO_PROXY") || "").split(",");
  if (entries.some((entry) => direct.includes(entry.trim().toLowerCase()))) return undefined;
  const both = `${remedy} To connect directly, add ${hostname} to NO_PROXY.`;
  return fail("CONFIG", { object: `url ${url}`, what, remedy: both });
}
