/** Describes the document for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import type { Metric } from "../../kit/methods/metric.ts";
import { objectOf } from "../../kit/object/object.ts";
import { document } from "./document.ts";
import type { DocumentExplanation } from "./handle.ts";
import { DOCUMENT, HEAD } from "./layout.ts";

const METRICS: readonly Metric<DocumentExplanation>[] = [
  {
    name: "quorate_document_bytes",
    help: "Size of a document's snapshot and of the updates after it.",
    read: ({ sizeBytes }) => sizeBytes,
  },
  {
    name: "quorate_document_updates_since_snapshot",
    help: "Updates of a document that no snapshot has replaced yet.",
    read: ({ updatesSinceSnapshot }) => updatesSinceSnapshot,
  },
];

export const documentDescriptor: Descriptor = {
  ...DOCUMENT,
  mechanism: "convergence",
  layer: "commitment",
  summary: "A log of binary updates with a snapshot, for editing together",
  answers: {
    who: "any number of servers, which append, follow and compact",
    shape: "centralised: one log, one snapshot and named versions",
    what: "the order of the updates, and which snapshot replaces the oldest of them",
    how: "a procedure gives each update the next position; a snapshot is stored by compare-and-set",
    failure: "a repeated append is dropped, and a deadline deletes the pages of a lost upload",
    speed: "concurrent appends share one round trip and flush; one watch delivers them",
  },
  guarantee:
    "an append that returns ok is stored exactly once, and a snapshot replaces only the updates from which it was built",
  failureModes: [
    "after an indefinite error the update may be stored, so appending it again can store it twice",
    "the log grows until a process calls compact, because only your code can merge updates; for Yjs, quorate/hocuspocus does that",
    "a compaction trusts your callback: what it leaves out of the snapshot is lost",
    "an append without generation creates a deleted document again",
    "a Quorate server keeps all documents and versions in memory, so they must fit its quota",
  ],
  layout: [
    "doc/<name>/h: JSON with the last position; s: JSON with the snapshot; v/<version>: JSON with a version",
    "e/<last position>: a zero byte and updates, each after its length in LEB128; or JSON that names a blob of them",
    "p/<blob>/<page>: up to 256 KiB of a blob; u/<blob>: the number of pages of an unfinished upload",
    "d: its version counts the deletions; w/<writer>: JSON with its last request; a/<lease>/<id>: an announcement",
  ],
  examples: ["notes append aGVsbG8= --if-position 0", "notes load", "notes delete --yes"],
  handle: document,
  inspectOptions: {},
  metrics: METRICS,
  // A deleted document keeps the key that counts its generations.
  exists: async (on, name, options) => {
    const object = objectOf(on, DOCUMENT, name);
    return (await object.read(object.key(HEAD), options)).kv !== undefined;
  },
};
