/** Padded base64, the encoding of bytes in JSON. Source: RFC 4648, section 4. */
import { fromArray, toArray, type Bytes } from "./bytes.ts";

export function toBase64(bytes: Bytes): string {
  return toArray(bytes).toBase64();
}

/** Decodes `text`. Returns undefined if it is not padded base64. */
export function fromBase64(text: string): Bytes | undefined {
  try {
    const bytes = Uint8Array.fromBase64(text);
    // The decoder also accepts white space, and text without its padding.
    return text.length % 4 === 0 && !/\s/.test(text) ? fromArray(bytes) : undefined;
  } catch {
    return undefined;
  }
}
