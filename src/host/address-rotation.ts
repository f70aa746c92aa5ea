/**
 * Chooses among the addresses of a host name. They may belong to different members, and a frozen or
 * partitioned member still accepts connections. In a fixed order, every retry would reach it again.
 */
import dns, { type LookupAddress } from "node:dns";
import type { LookupFunction, Socket } from "node:net";
import type { Address } from "../base/ports/network.ts";
import { hostEntropy } from "./entropy.ts";

const HISTORY_MAX = 64;
/** The IP addresses used for an endpoint, oldest first. Each client has its own endpoint objects. */
const histories = new WeakMap<Address, readonly string[]>();

/** Calls `open` with a `lookup` that puts the least recently used address of `endpoint` first. */
export function openInRotation<S extends Socket>(
  endpoint: Address,
  open: (lookup: LookupFunction) => S,
): S {
  const remember = (used: string): void => {
    const others = histories.get(endpoint)?.filter((each) => each !== used) ?? [];
    histories.set(endpoint, [...others, used].slice(-HISTORY_MAX));
  };
  const socket = open((host, options, done) =>
    dns.lookup(host, { ...options, all: true }, (error, found) => {
      const all = error ? [] : ordered(found, histories.get(endpoint) ?? []);
      const [first] = all;
      if (first === undefined) return done(error ?? new Error(`${host} has no address`), []);
      remember(first.address);
      if (options.all === true) done(null, all);
      else done(null, first.address, first.family);
    }),
  );
  // Node moves on to a later address if the first one fails.
  socket.once("connect", () => remember(socket.remoteAddress ?? ""));
  return socket;
}

/** Unused addresses come in random order, but those with the family of the first result lead. */
function ordered(found: readonly LookupAddress[], history: readonly string[]): LookupAddress[] {
  return found
    .map((each) => ({
      each,
      lastUse: history.indexOf(each.address),
      familyRank: each.family === found[0]?.family ? 0 : 1,
      random: hostEntropy.u32(),
    }))
    .sort((a, b) => a.lastUse - b.lastUse || a.familyRank - b.familyRank || a.random - b.random)
    .map(({ each }) => each);
}
