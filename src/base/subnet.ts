/** Groups the addresses that one client can use. */

const OCTET = /^(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)$/;
const GROUPS = 8;
const GROUP_BITS = 16;
/** A socket for both families shows an IPv4 client as `::ffff:1.2.3.4`, and a translator as `64:ff9b::1.2.3.4`. */
const IPV4_PREFIXES = [[0, 0, 0, 0, 0, 0xffff].join(), [0x64, 0xff9b, 0, 0, 0, 0].join()];

/**
 * Returns an IPv4 address as it is, and the subnet of an IPv6 address, such as `2001:db8:1:0::/64`.
 * Returns undefined for any other text.
 */
export function subnetOf(address: string, prefixBits: number): string | undefined {
  if (octetsOf(address) !== undefined) return address;
  const groups = groupsOf(address.replace(/%.*/, ""));
  if (groups === undefined) return undefined;
  if (IPV4_PREFIXES.includes(groups.slice(0, 6).join())) {
    const octets = groups.slice(6).flatMap((group) => [group >> 8, group & 0xff]);
    return octets.join(".");
  }
  const kept = groups.slice(0, Math.ceil(prefixBits / GROUP_BITS)).map((group, at) => {
    const droppedBits = Math.max(0, GROUP_BITS * (at + 1) - prefixBits);
    return ((group >> droppedBits) << droppedBits).toString(16);
  });
  return `${kept.join(":")}${kept.length < GROUPS ? "::" : ""}/${prefixBits}`;
}

function octetsOf(text: string): number[] | undefined {
  const parts = text.split(".");
  return parts.length === 4 && parts.every((part) => OCTET.test(part))
    ? parts.map(Number)
    : undefined;
}

/** Returns the eight numbers of an IPv6 address. */
function groupsOf(text: string): number[] | undefined {
  const halves = text.split("::").map((half) => (half === "" ? [] : half.split(":").flatMap(read)));
  const [front = [], back = []] = halves;
  const missing = GROUPS - front.length - back.length;
  const isComplete = halves.length === 1 ? missing === 0 : halves.length === 2 && missing > 0;
  if (!isComplete || halves.flat().includes(NaN)) return undefined;
  return [...front, ...Array.from({ length: missing }, () => 0), ...back];
}

/** The last two groups may have the form of an IPv4 address. */
function read(group: string): number[] {
  if (/^[\da-f]{1,4}$/i.test(group)) return [Number.parseInt(group, 16)];
  const [a = NaN, b = 0, c = 0, d = 0] = octetsOf(group) ?? [];
  return [a * 256 + b, c * 256 + d];
}
