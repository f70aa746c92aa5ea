/**
 * Generates full load: concurrent puts, sent as fast as the cluster accepts them. The puts are not
 * recorded.
 */
import { utf8 } from "../../../../src/base/bytes.ts";
import { connect } from "../../../../src/sdk/index.ts";

const IN_FLIGHT = 128;
/** The keys are reused, because this is not a test of an ever-growing keyspace. */
const KEYS = 10_000;

/** Sends puts until `over` aborts. Returns the number of puts. */
export async function generateLoad(url: string, over: AbortSignal): Promise<number> {
  await using q = await connect(url, { service: "press" });
  let count = 0;
  const value = utf8("v".repeat(64));
  const loop = async (): Promise<void> => {
    while (!over.aborted) {
      const key = utf8(`press/${++count % KEYS}`);
      await q.commitment.keyspace.call({ kind: "put", key, value });
    }
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, loop));
  return count;
}
