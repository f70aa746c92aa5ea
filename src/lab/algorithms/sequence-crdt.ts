/**
 * A shared text as a CRDT. Each character has an id, and an edit names ids instead of positions. So
 * edits commute, and need neither a server nor a transformation. Compare `ot`.
 *
 * The nodes run `fugueSequence` of `quorate/structures`. An edit is sent until it is acknowledged.
 * The whole state is on disk.
 */
import type { Replica } from "../../structures/convergence/crdt.ts";
import { Sequence } from "../../structures/convergence/sequence.ts";
import type { Algorithm } from "../algorithm.ts";
import { clearTimer, note, send, setTimer } from "../protocol.ts";
import { EDITS, FIRST_TEXT, findDifferentTexts, RESEND_MS } from "./shared-text.ts";

/** Only an unsafe node uses `index` and `typed`. An empty `typed` is a deletion. */
type Edit = { kind: "edit"; tag: string; delta: Uint8Array; index: number; typed: string };
type Message = Edit | { kind: "ack"; tag: string };

interface State {
  readonly id: number;
  stored: Uint8Array;
  text: string;
  readonly applied: Set<string>;
  /** This node's edits, each with the nodes that have not acknowledged it. */
  readonly sent: { readonly edit: Edit; to: readonly number[] }[];
}

export const sequenceCrdt: Algorithm<State, Message> = {
  name: "sequence-crdt",
  title: "A sequence CRDT",
  source:
    'Weidner and Kleppmann, "The Art of the Fugue: Minimizing Interleaving in Collaborative Text Editing" (2023)',
  invariant: "Nodes that have applied the same edits have the same text.",
  safeguard: { text: "An edit names characters by their ids, not by their positions." },
  scenario: {
    seed: 1,
    safe: 'In "cart", n1 types s at the start while n2 deletes the t. The deletion names the t, wherever it is, and both have "scar".',
    unsafe: "The deletion names a position. After the s, that is the position of the r.",
  },
  nodes: 2,
  faults: ["loss", "duplicate", "reorder", "partition", "restart", "pause", "omission"],
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: () => EDITS,
  init: ({ id }) => ({
    id,
    stored: new Sequence(replicaOf(0)).insert(0, FIRST_TEXT).toBytes(),
    text: FIRST_TEXT,
    applied: new Set(),
    sent: [],
  }),

  *step(state, input, self) {
    if (input.kind === "command") {
      const typed = input.name === "type" ? input.value : "";
      const index = typed === "" ? state.text.length - 1 : 0;
      const tag = `${self.id}.${state.sent.length + 1}`;
      const delta = change(state, tag, (text) => editAt(text, index, typed).toBytes());
      const edit: Edit = { kind: "edit", tag, delta, index, typed };
      state.sent.push({ edit, to: self.others });
      yield note(`has "${state.text}"`);
      yield send(self.others, edit);
    } else if (input.kind === "edit") {
      const { tag, delta, index, typed } = input;
      if (!state.applied.has(tag)) {
        change(state, tag, (text) =>
          self.safe ? text.merge(Sequence.fromBytes(delta)) : editAt(text, index, typed),
        );
        yield note(`has "${state.text}"`);
      }
      yield send(input.from, { kind: "ack", tag });
      return;
    } else if (input.kind === "ack") {
      for (const each of state.sent)
        if (each.edit.tag === input.tag) each.to = each.to.filter((id) => id !== input.from);
    } else for (const { edit, to } of state.sent) yield send(to, edit);
    if (isAcknowledged(state)) yield clearTimer("resend");
    else if (input.kind !== "ack") yield setTimer("resend", RESEND_MS);
  },

  violation: ({ states }) =>
    findDifferentTexts(
      states.map(({ id, applied, text }) => ({ id, edits: [...applied].sort().join(), text })),
    ),
  goal: ({ states }) => states.every(isAcknowledged),
  label: (message) =>
    message.kind === "ack"
      ? `ack ${message.tag}`
      : `${message.tag}: ${message.typed === "" ? "delete" : `insert ${message.typed}`}`,
};

function replicaOf(id: number): Replica {
  return { id: `n${id}`, clock: { wallMs: () => 0 } };
}

function change<T>(state: State, tag: string, act: (text: Sequence) => T): T {
  const sequence = Sequence.fromBytes(state.stored, replicaOf(state.id));
  const result = act(sequence);
  [state.stored, state.text] = [sequence.toBytes(), sequence.text];
  state.applied.add(tag);
  return result;
}

function editAt(text: Sequence, index: number, typed: string): Sequence {
  return typed === "" && index >= 0 ? text.delete(index) : text.insert(Math.max(index, 0), typed);
}

function isAcknowledged({ sent }: State): boolean {
  return sent.every(({ to }) => to.length === 0);
}
