/** Reads a source, and converts state that PostgreSQL or Redis keeps elsewhere into keys. */
import type { Bytes } from "../../base/bytes.ts";
import { procedure } from "../../contract/procedure.ts";
import { ProcedureTx } from "../../contract/procedure-tx.ts";
import type { KeyValue } from "../../contract/requests.ts";
import {
  entryKeyUnder,
  expiryOf,
  parseEntry,
  splitEntryKey,
} from "../../mechanisms/aggregation/limit/entry.ts";
import { sweep } from "../../mechanisms/aggregation/limit/procedures.ts";
import { endEpoch } from "../../mechanisms/agreement/two-phase/procedures.ts";
import { sweepLater } from "../../mechanisms/kit/records/sweep.ts";
import type { Batch, Source } from "./side.ts";

const EMPTY_STORE = { tokenBase: 0, get: () => undefined, range: () => [], byAge: () => [] };

/** Yields the same batches each time, as long as the source stays closed. */
export async function* readAdapted(source: Source): AsyncGenerator<Batch> {
  if (source.kind !== "postgres" && source.kind !== "redis") return yield* source.read();
  /** The prefix of the last rate limit seen. Its sweep marker sorts before its entries. */
  let swept = "";
  for await (const batch of source.read()) {
    for (const kv of batch.kind === "keys" && source.kind === "redis" ? batch.kvs : []) {
      const [namespace = "", prefix] = splitEntryKey(entryKeyUnder(kv.key)) ?? [];
      if (prefix === undefined || namespace + prefix === swept) continue;
      swept = namespace + prefix;
      // Yield the sweep before the page, so that a resumed move does not skip it.
      if (kv.key !== swept) yield { kind: "keys", kvs: sweepOf(kv, namespace, prefix), leases: [] };
    }
    yield batch.kind === "keys" ? { ...batch, kvs: batch.kvs.map(endEpoch) } : batch;
  }
}

/** Returns the deadline and the marker that the first entry of a limit would have written. */
function sweepOf(first: KeyValue, namespace: string, prefix: string): readonly KeyValue[] {
  const entry = parseEntry(first.value);
  const atMs = Math.min(entry ? expiryOf(entry) : 0, Number.MAX_SAFE_INTEGER);
  const schedule = procedure(sweep.name, (tx) => sweepLater(tx, sweep, prefix, atMs), String);
  const tx = new ProcedureTx(EMPTY_STORE, schedule, 0);
  tx.run(schedule, "null" as Bytes, namespace as Bytes);
  return tx.writes
    .flatMap((each) => (each.kind === "put" ? { ...first, key: each.key, value: each.value } : []))
    .sort((a, b) => (a.key < b.key ? -1 : 1));
}
