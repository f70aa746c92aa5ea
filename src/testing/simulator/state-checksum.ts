/**
 * Computes a checksum of a replica's state. Members that have applied the same entries have the
 * same checksum.
 */
import { fromArray, toArray, type Bytes } from "../../base/bytes.ts";
import { crc32cOf } from "../../base/crc32c.ts";
import type { Driver } from "../../store/driver/api.ts";

/** Returns the CRC-32C of a snapshot of `driver`. */
export async function stateSum(driver: Driver): Promise<number> {
  let sum = 0;
  await driver.snapshot((frame) => {
    const own = sum === 0 ? withoutTimeline(frame) : frame;
    sum = crc32cOf(own, 0, own.length, sum);
    return Promise.resolve();
  });
  return sum;
}

/**
 * Strips the `timeline` field from a snapshot's first record. The field holds timestamps for
 * automatic compaction, which differ between members.
 */
function withoutTimeline(frame: Uint8Array): Uint8Array {
  const written = fromArray(frame);
  const end = written.indexOf(',"timeline"');
  // The frame's length and checksum come first, and can contain a brace.
  return end < 0 ? frame : toArray(written.slice(written.indexOf('{"format"'), end) as Bytes);
}
