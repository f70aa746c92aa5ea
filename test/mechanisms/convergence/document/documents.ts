/** What the tests of documents share. Their updates are merged by joining them. */
import assert from "node:assert/strict";
import { type Bytes, utf8 } from "../../../../src/base/bytes.ts";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { prefixEnd } from "../../../../src/mechanisms/kit/values/name.ts";
import type { DocumentChange, LoadedDocument } from "../../../../src/sdk/index.ts";

export const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);
export const textOf = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

export function join({ snapshot, updates }: LoadedDocument): Uint8Array {
  return Buffer.concat(snapshot === undefined ? updates : [snapshot.bytes, ...updates]);
}

/** Returns what a follower has after `change`. */
export function applyChange(text: string, change: DocumentChange): string {
  if (change.kind === "updates") return text + change.updates.map(textOf).join("");
  return change.kind === "snapshot" ? textOf(change.bytes) : "";
}

/** Returns the stored values of a document, by their keys below its prefix. */
export async function storedKeys(on: OnCommitment, name: string): Promise<Map<string, Bytes>> {
  const key = (on.commitment.prefix + utf8(`doc/${name}/`)) as Bytes;
  const { kvs } = await on.commitment.keyspace.call({ kind: "range", key, end: prefixEnd(key) });
  return new Map(kvs.map((kv) => [kv.key.slice(key.length), kv.value]));
}

/** Asserts that no upload is open, and that a record refers to each blob that has a page. */
export async function assertNoLeak(on: OnCommitment, name: string): Promise<void> {
  const [stored, used] = [new Set<string>(), new Set<string>()];
  for (const [key, value] of await storedKeys(on, name)) {
    const [part = "", blob = ""] = key.split("/");
    assert.notEqual(part, "u", "an upload is left");
    if (part === "p") stored.add(blob);
    else if ("esv".includes(part) && value.startsWith("{"))
      used.add(/"id":"(\w+)"/.exec(value)?.[1] ?? "");
  }
  assert.deepEqual(stored, used, "pages have leaked or are missing");
}
