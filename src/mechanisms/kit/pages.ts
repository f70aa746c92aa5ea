/** Reads a range of an object's keys page by page. */
import { after } from "../../base/bytes.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { KeyValue, RangeRequest } from "../../contract/requests.ts";
import { prefixEnd } from "./name.ts";
import { type PrimitiveObject, withObjectName } from "./object.ts";

export interface Paging {
  /** Keys in one page. */
  readonly limit: number;
  /** Reads all pages at the revision of the first. A slow reader may then find it compacted. */
  readonly isSnapshot: boolean;
}

/** The keys below `part` that follow `afterPart`. Cost: one round trip for each page. */
export async function* pages(
  on: PrimitiveObject,
  part: string,
  options: CallOptions,
  { limit, isSnapshot }: Paging = { limit: 1_000, isSnapshot: true },
  afterPart: string = part,
): AsyncGenerator<{ readonly kvs: readonly KeyValue[]; readonly revision: number }, void> {
  let last = on.inStore(on.key(afterPart));
  const end = prefixEnd(on.inStore(on.key(part)));
  let revision: number | undefined;
  for (let more = true; more;) {
    const request: RangeRequest = { kind: "range", key: after(last), end, limit, revision };
    const page = await withObjectName(on, on.layer.keyspace.call(request, options));
    if (isSnapshot) revision ??= page.revision;
    yield { kvs: page.kvs, revision: revision ?? page.revision };
    last = page.kvs.at(-1)?.key ?? last;
    more = page.more;
  }
}
