/**
 * Runs a procedure for a caller who may only read. The procedure runs here, not in the backend, and
 * nothing is ever committed. This holds whatever the procedure does.
 *
 * Invariant: all reads see one revision, so the result is linearizable.
 *
 * Cost: one call of the backend for its time, and one for each different read.
 */
import type { Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { withBudget } from "../../contract/budget.ts";
import { encodeResult } from "../../contract/commit-revision.ts";
import { withKeyPrefix } from "../../contract/deadline.ts";
import type { Procedure } from "../../contract/procedure.ts";
import { ProcedureTx, thrownBy, type ReadSource } from "../../contract/procedure-tx.ts";
import type * as contract from "../../contract/requests.ts";
import { Suspension } from "../../contract/suspension.ts";

export interface Reader {
  status(): Promise<contract.StatusResponse>;
  range(request: contract.RangeRequest): Promise<contract.RangeResponse>;
}

type Read = Omit<contract.RangeRequest, "kind">;

/** Throws PERMISSION_DENIED if the procedure writes. With `onWrite`, calls that and drops the writes. */
export async function runReadOnly(
  reader: Reader,
  procedure: Procedure<unknown, unknown>,
  args: unknown,
  prefix: Bytes,
  onWrite?: () => void,
): Promise<contract.RunResponse> {
  const object = `procedure ${procedure.name}`;
  const status = await reader.status();
  const reads = new KnownReads(status.tokenBase);
  let revision: number | undefined;
  for (;;) {
    const tx = new ProcedureTx(reads, procedure, status.time);
    try {
      const result = withBudget(object, () => procedure.run(withKeyPrefix(tx, prefix), args));
      if (tx.poisoned) throw new Suspension();
      if (tx.writes.length > 0 && onWrite) onWrite();
      else if (tx.writes.length > 0) {
        const what = "changes the store, but this caller may only read";
        throw fail("PERMISSION_DENIED", {
          object,
          what,
          remedy: "Use credentials that may write.",
        });
      }
      revision ??= status.revision;
      return { revision, result: encodeResult(result, revision, procedure.name) };
    } catch (error) {
      if (!tx.poisoned) throw new QuorateError(thrownBy(object, error));
    }
    const read = await reader.range({ ...reads.missing, kind: "range", revision, skipCount: true });
    revision ??= read.revision;
    reads.supply(read.kvs);
  }
}

/** Serves the reads that have been fetched, and suspends the procedure at any other. */
class KnownReads implements ReadSource {
  readonly tokenBase: number;
  readonly #known = new Map<string, readonly contract.KeyValue[]>();
  /** The read at which the procedure was last suspended. */
  missing: Read = { key: "" as Bytes };

  constructor(tokenBase: number) {
    this.tokenBase = tokenBase;
  }

  supply(kvs: readonly contract.KeyValue[]): void {
    this.#known.set(JSON.stringify(this.missing), kvs);
  }

  get(key: Bytes): contract.KeyValue | undefined {
    return this.#read({ key })[0];
  }

  range(
    ...[key, end, { limit, reverse }]: Parameters<ReadSource["range"]>
  ): readonly contract.KeyValue[] {
    const sort = reverse === true ? ({ target: "key", order: "descend" } as const) : undefined;
    return this.#read({ key, end, limit, sort });
  }

  byAge(key: Bytes, end: Bytes, limit: number | undefined): readonly contract.KeyValue[] {
    return this.#read({ key, end, limit, sort: { target: "create", order: "ascend" } });
  }

  #read(read: Read): readonly contract.KeyValue[] {
    // In a request, a limit of 0 and the end "\0" would mean "everything".
    if (read.limit === 0 || (read.end !== undefined && read.end <= read.key)) return [];
    const kvs = this.#known.get(JSON.stringify(read));
    if (kvs !== undefined) return kvs;
    this.missing = read;
    throw new Suspension();
  }
}
