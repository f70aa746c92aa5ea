/** Sends the steps of a move in tests. */
import { EMPTY } from "../../../src/base/bytes.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import type { MovePage, MoveResponse, MoveStep } from "../../../src/contract/move.ts";
import type { KeyValue } from "../../../src/contract/requests.ts";

export const move = (store: Keyspace, step: MoveStep): Promise<MoveResponse> =>
  store.call({ kind: "move", step }, { timeoutMs: 60_000 });

export async function pagesOf(store: Keyspace): Promise<readonly MovePage[]> {
  const pages: MovePage[] = [];
  for (let after = EMPTY; ;) {
    const { kvs, leases } = await move(store, { kind: "read", after });
    const last = kvs.at(-1);
    if (last === undefined) return pages;
    pages.push({ kvs, leases });
    after = last.key;
  }
}

export async function keysOf(store: Keyspace): Promise<readonly KeyValue[]> {
  return (await pagesOf(store)).flatMap(({ kvs }) => kvs.map((kv) => ({ ...kv })));
}

/** Begins the move `id` at `target`, and loads every page of `source`. */
export async function load(source: Keyspace, target: Keyspace, id: string): Promise<void> {
  const { revision, tokenBase } = await move(source, { kind: "show" });
  await move(target, { kind: "begin", id, other: "old:", revision, tokenBase });
  for (const page of await pagesOf(source)) await move(target, { kind: "load", id, ...page });
}

/** Repeats a step that works in parts. */
export async function complete(
  store: Keyspace,
  kind: "open" | "discard",
  id: string,
  keys = 0,
): Promise<void> {
  while (
    !(await move(store, kind === "open" ? { kind, id, keys } : { kind, id })).phase.endsWith("ed")
  );
}
