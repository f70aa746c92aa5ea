/**
 * Stores bytes that may be larger than one commit. They are uploaded page by page, and count only
 * when one last step stores a record that refers to them. A deadline deletes any other upload.
 */
import { toBase64 } from "../../../base/base64.ts";
import { fromArray, writeBytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { DeleteRangeRequest } from "../../../contract/requests.ts";
import { asDefinite } from "../../agreement/time-limit.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import * as layout from "./layout.ts";
import { putPage } from "./procedures.ts";
import { commit, damaged, keyOf, rangeOf } from "./requests.ts";

const PAGES_PER_READ = 16;

/** Throws TOO_LARGE (definite) if `what` has more than `bytesMax`. */
export function requireSize(
  on: PrimitiveObject,
  what: string,
  bytes: number,
  bytesMax: number = layout.BLOB_BYTES_MAX,
): void {
  if (bytes <= bytesMax) return;
  throw fail("TOO_LARGE", {
    object: on.object,
    what: `${what} has ${bytes} bytes, and the limit is ${bytesMax}`,
    remedy: "Keep large content, such as images, outside the document.",
  });
}

/**
 * Uploads `bytes`, and calls `adopt` to store the record that refers to them. Deletes the pages if
 * it did not. Errors before `adopt` are definite. Cost: one round trip and flush per page.
 */
export async function withBlob<R>(
  on: PrimitiveObject,
  { bytes, isSnapshot = false }: { readonly bytes: Uint8Array; readonly isSnapshot?: boolean },
  { signal, timeoutMs }: CallOptions,
  adopt: (blob: layout.Blob) => Promise<R>,
  isAdopted: (result: R) => boolean,
): Promise<R> {
  const blob = { id: randomId(on.layer.entropy), bytes: bytes.length };
  let isUploaded = false;
  try {
    for (let page = 0; page < layout.pageCount(blob); page++) {
      const start = page * layout.PAGE_BYTES;
      const base64 = toBase64(fromArray(bytes.subarray(start, start + layout.PAGE_BYTES)));
      const args = { prefix: on.prefix, id: blob.id, page, base64, isSnapshot };
      await on.run(putPage, args, { signal, timeoutMs });
    }
    isUploaded = true;
    const result = await adopt(blob);
    if (!isAdopted(result)) await discard(on, blob);
    return result;
  } catch (error) {
    // The backend may be away, so the caller does not wait for this.
    void discard(on, blob);
    throw isUploaded ? error : asDefinite(error);
  }
}

/** Deletes a blob unless a record refers to it. If this fails, the upload's deadline does it. */
async function discard(on: PrimitiveObject, blob: layout.Blob): Promise<void> {
  const key = keyOf(on, layout.uploadPart(blob.id));
  const compare = [{ key, result: "greater", target: { kind: "version", value: 0 } }] as const;
  const success = [{ kind: "deleteRange", key } as const, deletePages(on, blob)];
  await commit(on, { compare, success }, {}).catch(() => {});
}

export function deletePages(on: PrimitiveObject, { id }: layout.Blob): DeleteRangeRequest {
  return { kind: "deleteRange", ...rangeOf(on, layout.pagesPart(id)) };
}

/** Reads a blob as of a revision at which a record referred to it. Cost: a round trip per 4 MiB. */
export async function readBlob(
  on: PrimitiveObject,
  blob: layout.Blob,
  revision: number,
  call: CallOptions,
): Promise<Uint8Array> {
  const bytes = new Uint8Array(blob.bytes);
  const paging = { limit: PAGES_PER_READ, isSnapshot: true, revision };
  let at = 0;
  for await (const { kvs } of readPages(on, layout.pagesPart(blob.id), call, paging))
    for (const { value } of kvs)
      at = at + value.length <= bytes.length ? writeBytes(value, bytes, at) : Infinity;
  if (at !== bytes.length) throw damaged(on, `has wrong pages in ${layout.pagesPart(blob.id)}`);
  return bytes;
}
