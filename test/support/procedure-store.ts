/**
 * An in-memory store that runs one procedure at a time. Property tests compare it with their
 * reference models.
 */
import type { Bytes } from "../../src/base/bytes.ts";
import { encodeResult } from "../../src/contract/commit-revision.ts";
import { DEADLINE_PREFIX, deadlineTime, fireDeadline } from "../../src/contract/deadline.ts";
import type { Skips } from "../../src/contract/epoch.ts";
import { decodeData } from "../../src/contract/json-data.ts";
import { procedureSet, type Procedure, type TxRangeOptions } from "../../src/contract/procedure.ts";
import type { KeyValue } from "../../src/contract/requests.ts";
import { ProcedureTx } from "../../src/contract/procedure-tx.ts";
import { allProcedures } from "../../src/mechanisms/procedures.ts";

const fire = fireDeadline(procedureSet(allProcedures));

export class ProcedureStore {
  readonly kvs = new Map<Bytes, KeyValue>();
  revision = 1;
  now = 1_000;
  tokenBase = 0;
  skips: Skips = [];
  mayWrite = (_key: Bytes): boolean => true;

  run<A, R>(procedure: Procedure<A, R>, args: A): R {
    const within = (key: Bytes, end: Bytes): KeyValue[] =>
      [...this.kvs.values()].filter((kv) => kv.key >= key && kv.key < end);
    const reads = {
      tokenBase: this.tokenBase,
      skips: this.skips,
      may: (access: string, key: Bytes) => access === "read" || this.mayWrite(key),
      get: (key: Bytes) => this.kvs.get(key),
      range: (key: Bytes, end: Bytes, { limit, reverse = false }: TxRangeOptions) =>
        within(key, end)
          .toSorted((x, y) => (x.key < y.key === reverse ? 1 : -1))
          .slice(0, limit),
      byAge: (key: Bytes, end: Bytes, limit: number | undefined) =>
        within(key, end)
          .toSorted((x, y) => x.createRevision - y.createRevision)
          .slice(0, limit),
    };
    const tx = new ProcedureTx(reads, procedure, this.now);
    const result = procedure.run(tx, structuredClone(args));
    const changes = tx.writes.filter(({ kind, key }) => kind === "put" || this.kvs.has(key));
    if (changes.length > 0) this.revision++;
    for (const write of changes) {
      const before = this.kvs.get(write.key);
      if (write.kind === "delete") this.kvs.delete(write.key);
      else
        this.kvs.set(write.key, {
          key: write.key,
          value: write.value,
          lease: write.lease,
          createRevision: before?.createRevision ?? this.revision,
          modRevision: this.revision,
          version: (before?.version ?? 0) + 1,
        });
    }
    return decodeData(encodeResult(result, this.revision, procedure.name)) as R;
  }

  /** Advances time and fires every due deadline, including deadlines that are set meanwhile. */
  tick(byMs: number): void {
    this.now += byMs;
    this.fire(() => true);
  }

  /** Fires the due deadlines whose keys `matches` selects. The others stay overdue. */
  fire(matches: (key: Bytes) => boolean): void {
    for (;;) {
      const due = [...this.kvs.values()].find(
        ({ key }) =>
          key.startsWith(DEADLINE_PREFIX) && deadlineTime(key) <= this.now && matches(key),
      );
      if (due === undefined) return;
      this.run(fire, { key: due.key, modRevision: due.modRevision });
    }
  }
}
