/**
 * Lets `node:http2` accept the maintenance calls of etcd 3.4's Go client, as in
 * `etcdctl endpoint status --cluster`. That client opens a connection for each such call, and sends
 * the endpoint's whole URL as `:authority`. Node resets a stream whose authority has a slash, and has
 * no option to allow it.
 *
 * The server ignores the authority of a gRPC call, so it replaces `//` with `--`. Both have Huffman
 * codes of the same length, so no length changes in the frame or in HPACK's table.
 *
 * Source: RFC 7541, §6.2.1 and appendix B.
 */

/** Starts a literal value of `:authority`. One byte with the value's length follows. */
const AUTHORITY = 0x41;
/** The codes of `http://` and `https://`, and of their replacements, each padded to 48 bits. */
const SCHEMES = [
  { from: 0x9d29_aee3_0c00, to: 0x9d29_aee2_cb00, paddingBits: 7 },
  { from: 0x9d29_ad17_1860, to: 0x9d29_ad17_1658, paddingBits: 2 },
];
const CODE_BYTES = 6;

/** Changes `frames` in place. They must not include DATA. */
export function repairUrlAuthority(frames: Buffer): void {
  for (let at = 2; at + CODE_BYTES <= frames.length; at++) {
    if (frames[at - 2] !== AUTHORITY) continue;
    const code = frames.readUIntBE(at, CODE_BYTES);
    for (const { from, to, paddingBits } of SCHEMES) {
      const rest = code % 2 ** paddingBits;
      if (code - rest === from) frames.writeUIntBE(to + rest, at, CODE_BYTES);
    }
  }
}
