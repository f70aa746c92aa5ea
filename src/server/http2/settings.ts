/** Defines the server's SETTINGS and parses the peer's. Source: RFC 9113, §6.5. */
import { CODE, ensure } from "./errors.ts";
import { PAYLOAD_BYTES_MAX, u32 } from "./frames.ts";
import { TABLE_BYTES } from "./hpack-decoder.ts";

const HEADER_TABLE_SIZE = 1;
const ENABLE_PUSH = 2;
const MAX_CONCURRENT_STREAMS = 3;
const INITIAL_WINDOW_SIZE = 4;
const MAX_FRAME_SIZE = 5;
const MAX_HEADER_LIST_SIZE = 6;

const SETTING_BYTES = 6;
const FRAME_SIZE_MAX = 0xff_ffff;
export const WINDOW_MAX = 0x7fff_ffff;
/** The default window size for streams and connections. */
export const WINDOW_INITIAL = 65_535;

/** Maximum concurrent streams per connection. */
export const STREAMS_MAX = 10_000;
/** Maximum size of a header list, as RFC 9113 measures it. */
export const LIST_BYTES_MAX: number = 16 << 10;
/** The receive windows per stream and per connection. */
export const STREAM_WINDOW: number = 1 << 20;
export const CONNECTION_WINDOW: number = 4 << 20;

export const OUR_SETTINGS: readonly (readonly [id: number, value: number])[] = [
  [MAX_CONCURRENT_STREAMS, STREAMS_MAX],
  [INITIAL_WINDOW_SIZE, STREAM_WINDOW],
  [MAX_HEADER_LIST_SIZE, LIST_BYTES_MAX],
];

/** The peer's settings that affect the server's output. */
export interface PeerSettings {
  readonly initialWindow: number;
  /** The size limit for the encoder's dynamic table, which this server does not use. */
  readonly tableBytes: number;
}

export const INITIAL_SETTINGS: PeerSettings = {
  initialWindow: WINDOW_INITIAL,
  tableBytes: TABLE_BYTES,
};

/**
 * Applies the SETTINGS payload in `array[start, end)` to `before`, and returns the new settings.
 * Also returns the smallest HPACK table size seen. Throws `ConnectionError` if a setting is
 * truncated or out of range.
 */
export function readSettings(
  before: PeerSettings,
  array: Uint8Array,
  start: number,
  end: number,
): PeerSettings & { readonly leastTableBytes: number } {
  ensure((end - start) % SETTING_BYTES === 0, CODE.frameSizeError, "truncated setting");
  let { initialWindow, tableBytes } = before;
  let leastTableBytes = tableBytes;
  for (let at = start; at < end; at += SETTING_BYTES) {
    const id = ((array[at] as number) << 8) | (array[at + 1] as number);
    const value = u32(array, at + 2);
    checkSetting(id, value);
    if (id === INITIAL_WINDOW_SIZE) initialWindow = value;
    if (id !== HEADER_TABLE_SIZE) continue;
    tableBytes = value;
    leastTableBytes = Math.min(leastTableBytes, value);
  }
  return { initialWindow, tableBytes, leastTableBytes };
}

function checkSetting(id: number, value: number): void {
  if (id === ENABLE_PUSH) ensure(value <= 1, CODE.protocolError, "ENABLE_PUSH must be 0 or 1");
  if (id === INITIAL_WINDOW_SIZE)
    ensure(value <= WINDOW_MAX, CODE.flowControlError, "INITIAL_WINDOW_SIZE beyond 2^31 - 1");
  if (id === MAX_FRAME_SIZE) {
    const allowed = value >= PAYLOAD_BYTES_MAX && value <= FRAME_SIZE_MAX;
    ensure(allowed, CODE.protocolError, "MAX_FRAME_SIZE outside 2^14 to 2^24 - 1");
  }
}
