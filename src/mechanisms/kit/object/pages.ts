/** Reads a range of an object's keys page by page. */
import { after } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue, RangeRequest } from "../../../contract/requests.ts";
import { prefixEnd } from "../values/name.ts";
import type { PrimitiveObject } from "./object.ts";

export interface Paging {
  /** The maximum number of keys per page. It is read again before each page. */
  readonly limit: number;
  /** Reads all pages at the revision of the first page. A slow reader may then get COMPACTED. */
  readonly isSnapshot: boolean;
  /** The revision of the snapshot. Default: the revision of the first page. */
  readonly revision?: number | undefined;
  /** Leaves out the values. */
  readonly keysOnly?: boolean | undefined;
  /** Selects keys by their values, which must be small. One round trip then examines `SCAN_KEYS`. */
  readonly where?: ((value: string) => boolean) | undefined;
}

/** Some of the keys that start with `part`. */
export type Selection = Pick<Paging, "where"> & { readonly part: string };

const SCAN_KEYS = 1_000;

/**
 * Yields pages of the keys that start with `part` and sort after `afterPart`. Cost: one round trip
 * per page.
 */
export async function* readPages(
  on: PrimitiveObject,
  part: string,
  options: CallOptions,
  paging: Paging = { limit: 1_000, isSnapshot: true },
  afterPart: string = part,
): AsyncGenerator<{ readonly kvs: readonly KeyValue[]; readonly revision: number }, void> {
  const { isSnapshot, keysOnly, where } = paging;
  let last = on.withNamespace(on.key(afterPart));
  const end = prefixEnd(on.withNamespace(on.key(part)));
  let { revision } = paging;
  for (let more = true; more;) {
    const request: RangeRequest = {
      kind: "range",
      key: after(last),
      end,
      limit: where ? SCAN_KEYS : paging.limit,
      revision,
      keysOnly: where ? false : keysOnly,
      skipCount: true,
    };
    const page = await on.call(request, options);
    if (isSnapshot) revision ??= page.revision;
    const kvs = page.kvs.filter(({ value }) => where?.(value) ?? true);
    do yield { kvs: kvs.splice(0, paging.limit), revision: revision ?? page.revision };
    while (kvs.length > 0);
    last = page.kvs.at(-1)?.key ?? last;
    more = page.more;
  }
}
