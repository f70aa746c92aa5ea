/**
 * Measures the CRDTs. `sequence` replays a recorded editing session beside Yjs, and with
 * operational transformation. `deltas` shows that the cost of a change does not grow with the
 * object. Times are CPU times of this process.
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { Trace } from "../examples/document/trace.ts";
import {
  fugueSequence,
  orMap,
  orSet,
  otClient,
  type Crdt,
  type OtSubmission,
} from "../src/sdk/structures/index.ts";
import { exitWithError } from "../tools/command-line.ts";
import { type BenchOptions, chosenRows } from "./options.ts";
import { alternate, beside, pick, type Report } from "./rounds.ts";
import { traceOf } from "./trace.ts";

type Patch = readonly [position: number, deleted: number, inserted: string];

interface Editor {
  /** Applies the patches, and encodes an update for each edit, as a shared editor does. */
  replay(patches: readonly Patch[], send: (update: Uint8Array) => void): () => Uint8Array;
  load(bytes: Uint8Array): string;
}

const fugue: Editor = {
  replay(patches, send) {
    const text = fugueSequence();
    for (const [position, deleted, inserted] of patches) {
      if (deleted > 0) send(text.delete(position, deleted).toBytes());
      if (inserted !== "") send(text.insert(position, inserted).toBytes());
    }
    return () => text.toBytes();
  },
  load: (bytes) => fugueSequence.fromBytes(bytes).text,
};

/** Each edit is confirmed at once. The stored form is only the text. */
const transformation: Editor = {
  replay(patches, send) {
    const sent: OtSubmission[] = [];
    const state = { generation: 1, position: 0, text: "" };
    const client = otClient(state, { send: (submission) => sent.push(submission) });
    for (const [position, deleted, inserted] of patches) {
      client.edit([position, inserted, -deleted]);
      for (const submission of sent.splice(0)) {
        send(Buffer.from(JSON.stringify(submission)));
        client.receive({ ...submission, kind: "operation", position: submission.position + 1 });
      }
    }
    return () => Buffer.from(client.text);
  },
  load: (bytes) => new TextDecoder().decode(bytes),
};

async function loadYjs(): Promise<Editor> {
  const { applyUpdateV2, Doc, encodeStateAsUpdateV2 } = await import("yjs");
  return {
    replay(patches, send) {
      const document = new Doc();
      const text = document.getText();
      document.on("update", send);
      for (const [position, deleted, inserted] of patches) {
        if (deleted > 0) text.delete(position, deleted);
        if (inserted !== "") text.insert(position, inserted);
      }
      return () => encodeStateAsUpdateV2(document);
    },
    load(bytes) {
      const document = new Doc();
      applyUpdateV2(document, bytes);
      return document.getText().toJSON();
    },
  };
}

function withCpuMs<T>(act: () => T): [T, number] {
  const before = process.cpuUsage();
  const result = act();
  const { user, system } = process.cpuUsage(before);
  return [result, (user + system) / 1_000];
}

function liveHeapBytes(): number {
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
  return process.memoryUsage().heapUsed;
}

const FIGURES = [
  ["replay", "replay, with an encoded update for each edit", "ms"],
  ["updates", "all those updates", "kB"],
  ["stored", "the stored document", "kB"],
  ["load", "loading it and reading the text", "ms"],
  ["memory", "memory", "MB"],
] as const;

function measure(editor: Editor, trace: Trace): Record<(typeof FIGURES)[number][0], number> {
  const patches = trace.txns.flatMap((each) => each.patches);
  const heapBefore = liveHeapBytes();
  let sent = 0;
  const [save, replay] = withCpuMs(() => editor.replay(patches, ({ length }) => (sent += length)));
  const memory = (liveHeapBytes() - heapBefore) / 1e6;
  const bytes = save();
  const [text, load] = withCpuMs(() => editor.load(bytes));
  if (text !== trace.endContent) exitWithError("the replayed text differs from the trace's");
  return { replay, load, updates: sent / 1e3, stored: bytes.length / 1e3, memory };
}

export async function sequenceBench(options: BenchOptions, report: Report): Promise<void> {
  const trace = traceOf(options);
  for (const row of chosenRows(options, ["fugue", "ot"])) {
    const editors = [row === "ot" ? transformation : fugue, await loadYjs()];
    const all = await alternate(editors, { ...options, warmUps: 0 }, (e) => measure(e, trace));
    for (const [figure, label, unit] of FIGURES) {
      const what = figure === "replay" ? `${trace.name}: ${label}` : label;
      report({
        what: row === "ot" ? `OT, ${what}` : what,
        unit,
        ...beside("Yjs", pick(all, figure)),
      });
    }
  }
}

const CHANGES = 10_000;

/** Returns the µs for one change and its merge into a second replica, both of `size` entries. */
function changeUs<C extends Crdt>(
  create: () => C,
  add: (object: C, at: number) => C,
  remove: (object: C, at: number) => C,
  size: number,
): number {
  const [source, target] = [create(), create()];
  for (let at = 0; at < size; at++) target.merge(add(source, at));
  const [, ms] = withCpuMs(() => {
    for (let at = 0; at < CHANGES / 2; at++) {
      target.merge(add(source, size + at));
      target.merge(remove(source, at));
    }
  });
  return (ms * 1_000) / CHANGES;
}

export function deltasBench(options: BenchOptions, report: Report): Promise<void> {
  const scattered = (at: number, length: number): number => (at * 7_919) % length;
  const types: Readonly<Record<string, (size: number) => number>> = {
    orSet: (size) =>
      changeUs(
        orSet,
        (set, at) => set.add(at),
        (set, at) => set.delete(at),
        size,
      ),
    orMap: (size) =>
      changeUs(
        () => orMap("pnCounter"),
        (map, at) => map.at(`${at}`).increment(),
        (map, at) => map.delete(`${at}`),
        size,
      ),
    fugueSequence: (size) =>
      changeUs(
        fugueSequence,
        (text, at) => text.insert(scattered(at, text.length + 1), "x"),
        (text, at) => text.delete(scattered(at, text.length)),
        size,
      ),
  };
  for (const [name, measureUs] of Object.entries(types))
    for (const keys of [1_000, 100_000]) {
      const ours = Array.from({ length: options.rounds }, () => measureUs(keys));
      report({ what: `${name} of ${keys}`, unit: "µs", ours });
    }
  return Promise.resolve();
}
