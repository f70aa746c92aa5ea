/**
 * Records procedure calls together with the records that they touch. `samples.ts` preloads this
 * module into each conformance suite. It keeps one call of each shape, and writes them on exit.
 */
import { writeFileSync } from "node:fs";
import { serialize } from "node:v8";
import type { Bytes } from "../../../src/base/bytes.ts";
import type { Tx } from "../../../src/contract/procedure.ts";
import type { KeyValue } from "../../../src/contract/requests.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import type { Sample, StoredRecord } from "./samples.ts";

const SAMPLE_BYTES_MAX = 20_000;
const samples = new Map<string, Sample>();

function keep(
  procedure: string,
  given: unknown,
  now: number,
  records: StoredRecord[],
  deadlineKeys: Sample["deadlineKeys"],
): void {
  const args = JSON.stringify(given ?? null);
  const all = args + records.map(({ value }) => value).join();
  if (all.length > SAMPLE_BYTES_MAX) return;
  const shape = [procedure, ...new Set(all.match(/"do":"\w+"|"[a-zA-Z]+":/g))].sort().join();
  if (!samples.has(shape)) samples.set(shape, { procedure, args, now, records, deadlineKeys });
}

function record(name: string, tx: Tx, args: unknown, run: (tx: Tx) => unknown): unknown {
  const read = new Map<Bytes, KeyValue>();
  const written = new Map<Bytes, StoredRecord>();
  const deadlines: (readonly [name: string, args: unknown, atMs: number])[] = [];
  const deadlineKeys: [number, string][] = [];
  const note = <K extends KeyValue | undefined>(kv: K): K => {
    if (kv !== undefined && !written.has(kv.key)) read.set(kv.key, kv);
    return kv;
  };
  const result = run({
    now: tx.now,
    tokenBase: tx.tokenBase,
    room: tx.room,
    get readBytes() {
      return tx.readBytes;
    },
    skips: tx.skips,
    writeBytesMax: tx.writeBytesMax,
    may: (access, key) => tx.may(access, key),
    commitRevision: tx.commitRevision,
    get: (key) => note(tx.get(key)),
    range: (...all) => tx.range(...all).map(note),
    byAge: (...all) => tx.byAge(...all).map(note),
    put: (key, value, options) => {
      written.set(key, { key, value, lease: options?.lease ?? 0n });
      tx.put(key, value, options);
    },
    delete: (key) => tx.delete(key),
    setDeadline: (atMs, object, target, given, prefix) => {
      deadlines.push([target.name, given, atMs]);
      deadlineKeys.push([atMs, object]);
      tx.setDeadline(atMs, object, target, given, prefix);
    },
    cancelDeadline: (...all) => {
      deadlineKeys.push(all);
      tx.cancelDeadline(...all);
    },
    atomically: (step) => tx.atomically(step),
    useReserve: (reserve) => tx.useReserve(reserve),
  });
  const before = [...read.values()].sort((a, b) => a.createRevision - b.createRevision);
  keep(name, args, tx.now, before, deadlineKeys);
  // Many deadlines lie too far ahead to fire during a test.
  for (const deadline of deadlines)
    keep(...deadline, [...before, ...written.values()], deadlineKeys);
  return result;
}

for (const procedure of allProcedures) {
  const run = procedure.run.bind(procedure);
  procedure.run = (tx, args) => record(procedure.name, tx, args, (spy) => run(spy, args));
}

process.on("exit", () => {
  writeFileSync(String(process.env["QUORATE_SAMPLES_FILE"]), serialize([...samples.values()]));
});
