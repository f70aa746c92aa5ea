/** Reads a source, and puts into its keys what PostgreSQL or Redis keep outside of them. */
import { endEpoch } from "../../mechanisms/agreement/two-phase/procedures.ts";
import type { Batch, Source } from "./side.ts";

/** Yields the same batches each time, as long as the source stays closed. */
export async function* readAdapted(source: Source): AsyncGenerator<Batch> {
  if (source.kind !== "postgres" && source.kind !== "redis") return yield* source.read();
  for await (const batch of source.read())
    yield batch.kind === "keys" ? { ...batch, kvs: batch.kvs.map(endEpoch) } : batch;
}
