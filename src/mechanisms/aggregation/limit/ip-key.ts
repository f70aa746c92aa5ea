/** Makes the key of a rate limit from a client's address. */
import { subnetOf } from "../../../base/subnet.ts";
import { invalidValue, requireKnownOptions } from "../../../contract/call-options.ts";

export interface IpKeyOptions {
  /** How many bits of an IPv6 address count, 1 to 128. Default: 56, which many homes get. */
  readonly ipv6Prefix?: number | undefined;
}

/** Matches `[IPv6]`, `[IPv6]:port` and `IPv4:port`. Some gateways write these into `X-Forwarded-For`. */
const WITH_PORT = /^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/;

/**
 * Returns one key for all addresses that a client can choose from. It drops a port, and keeps only the
 * prefix of an IPv6 address. Throws INVALID unless `address` is one IP address.
 */
export function ipKey(address: string | null | undefined, options: IpKeyOptions = {}): string {
  requireKnownOptions("ipKey", options, { ipv6Prefix: true });
  const { ipv6Prefix = 56 } = options;
  if (!Number.isInteger(ipv6Prefix) || ipv6Prefix < 1 || ipv6Prefix > 128)
    throw invalidValue("ipKey", "ipv6Prefix", ipv6Prefix, "Give a whole number, 1 to 128.");
  const host = String(address).trim().replace(WITH_PORT, "$1$2");
  const key = subnetOf(host, ipv6Prefix);
  if (key !== undefined) return key;
  const remedy =
    "Give one IP address. Behind a proxy, use the entry of X-Forwarded-For that your own proxy has added.";
  throw invalidValue("ipKey", "the address", address, remedy);
}
