/** Gives a test a host name with several addresses. */
import dns, { type LookupAddress } from "node:dns";
import { isIP } from "node:net";
import type { TestContext } from "node:test";

/** Until the test ends, every host name resolves to the result of `addresses`. */
export function resolveNamesTo(t: TestContext, addresses: () => readonly string[]): void {
  const all = (name: string): LookupAddress[] =>
    (isIP(name) === 0 ? addresses() : [name]).map((address) => ({
      address,
      family: isIP(address),
    }));
  t.mock.method(dns.promises, "lookup", (name: string) => Promise.resolve(all(name)));
  t.mock.method(dns, "lookup", (name: string, options: dns.LookupOptions, done: Done) => {
    const found = all(name);
    if (options.all === true) setImmediate(done, null, found);
    else setImmediate(done, null, found[0]?.address, found[0]?.family);
  });
}

type Done = (error: null, ...result: unknown[]) => void;
