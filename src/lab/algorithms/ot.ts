/**
 * Operational transformation with a central server. An edit names positions, and a concurrent edit
 * moves them. So the server transforms each operation past those that its client had not seen, and
 * a client transforms each operation of the server past its own unconfirmed ones.
 *
 * A client has one operation in flight, and composes later edits in a buffer. Its own operation in
 * the server's log is the confirmation. The whole state is on disk.
 *
 * Compare `sequence-crdt`, which needs no server, but an id for every character.
 */
import {
  apply,
  compose,
  transform,
  type TextOperation,
} from "../../structures/convergence/ot/text.ts";
import type { Algorithm } from "../algorithm.ts";
import {
  clearTimer,
  note,
  send,
  setTimer,
  type Effects,
  type Input,
  type Self,
} from "../protocol.ts";
import { EDITS, FIRST_TEXT, findDifferentTexts, RESEND_MS } from "./shared-text.ts";

interface Entry {
  readonly client: number;
  readonly operation: TextOperation;
}

/** `position` is the number of log entries that precede the operations, or that the client has. */
type Message =
  | { kind: "submit"; position: number; operation: TextOperation }
  | { kind: "log"; position: number; entries: Entry[] }
  | { kind: "ack"; position: number };

interface State {
  readonly id: number;
  text: string;
  position: number;
  inFlight: TextOperation | undefined;
  buffer: TextOperation;
  /** Only on the server: the central order, and the position that each client has acknowledged. */
  readonly log: Entry[];
  readonly acknowledged: Map<number, number>;
}

export const ot: Algorithm<State, Message> = {
  name: "ot",
  title: "Operational transformation",
  source:
    'Nichols, Curtis, Dixon and Lamping, "High-Latency, Low-Bandwidth Windowing in the Jupiter Collaboration System" (1995)',
  invariant: "Nodes that have applied the same edits have the same text.",
  safeguard: {
    text: "An operation is transformed past the operations that its author had not seen.",
  },
  scenario: {
    seed: 1,
    safe: 'In "cart", n1 types s at the start while n2 deletes the t. The deletion moves one place to the right, and all have "scar".',
    unsafe: "The deletion keeps its position. After the s, that is the position of the r.",
  },
  nodes: 2,
  outsiders: ["server"],
  faults: ["loss", "duplicate", "reorder", "partition", "restart", "pause", "omission"],
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: () => EDITS,
  init: ({ id, all }) => ({
    id,
    text: FIRST_TEXT,
    position: 0,
    inFlight: undefined,
    buffer: [],
    log: [],
    acknowledged: new Map(all.includes(id) ? [] : all.map((client) => [client, 0])),
  }),
  step: (state, input, self) => (self.all.includes(self.id) ? client : server)(state, input, self),
  violation: ({ states }) =>
    findDifferentTexts(
      states
        .filter(({ inFlight }) => inFlight === undefined)
        .map(({ id, position, text }) => ({ id, edits: `${position}`, text })),
    ),
  goal: ({ states }) =>
    states.every((each) => each.inFlight === undefined && each.position === states[0]?.position),
  label(message) {
    if (message.kind === "ack") return `ack ${message.position}`;
    const entries = message.kind === "log" ? message.entries : [message];
    const operations = entries.map(({ operation }) => `[${operation.join()}]`);
    return `${operations.join(" ")} after ${message.position}`;
  },
};

function* client(state: State, input: Input<Message>, self: Self): Effects<Message> {
  const serverId = self.all.length + 1;
  if (input.kind === "command") {
    const { length } = state.text;
    const edit = input.name === "type" ? [input.value] : length > 0 ? [length - 1, -1] : [];
    state.text = apply(state.text, edit);
    state.buffer = compose(state.buffer, edit);
    yield note(`has "${state.text}"`);
  } else if (input.kind === "log") {
    const unseen = input.position > state.position ? [] : input.entries;
    for (const entry of unseen.slice(state.position - input.position))
      yield* receive(state, entry, self);
    yield send(serverId, { kind: "ack", position: state.position });
  }
  const isNext = state.inFlight === undefined && state.buffer.length > 0;
  if (isNext) [state.inFlight, state.buffer] = [state.buffer, []];
  if (state.inFlight === undefined) yield clearTimer("resend");
  else if (isNext || input.kind === "timer" || input.kind === "restart") {
    yield send(serverId, { kind: "submit", position: state.position, operation: state.inFlight });
    yield setTimer("resend", RESEND_MS);
  }
}

function* receive(state: State, entry: Entry, { id, safe }: Self): Effects<Message> {
  state.position++;
  if (entry.client === id) {
    state.inFlight = undefined;
    return;
  }
  let { operation } = entry;
  const pass = (own: TextOperation): TextOperation => {
    const other = operation;
    operation = transform(other, own, "left");
    return transform(own, other, "right");
  };
  if (safe) {
    state.inFlight &&= pass(state.inFlight);
    state.buffer = pass(state.buffer);
  }
  state.text = apply(state.text, operation);
  yield note(`has "${state.text}"`);
}

function* server(state: State, input: Input<Message>, { safe }: Self): Effects<Message> {
  const { log, acknowledged } = state;
  if (input.kind === "submit") {
    const unseen = log.slice(input.position);
    // The client has only one operation in flight. If the log has it, this is a repetition.
    if (unseen.some((entry) => entry.client === input.from)) return;
    let { operation } = input;
    if (safe)
      for (const other of unseen) operation = transform(operation, other.operation, "right");
    state.text = apply(state.text, operation);
    state.position = log.push({ client: input.from, operation });
    yield note(`has "${state.text}"`);
  } else if (input.kind === "ack")
    acknowledged.set(input.from, Math.max(input.position, acknowledged.get(input.from) ?? 0));
  const behind = [...acknowledged].filter(([, position]) => position < log.length);
  if (behind.length === 0) yield clearTimer("resend");
  else if (input.kind !== "ack") {
    for (const [to, position] of behind)
      yield send(to, { kind: "log", position, entries: log.slice(position) });
    yield setTimer("resend", RESEND_MS);
  }
}
