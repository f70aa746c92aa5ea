/**
 * The ABD register: linearizable reads and writes from majorities, without a leader or consensus.
 * Node 1 is the only writer. It writes 1, 2, 3 and so on, so a value is also its own version.
 *
 * A write stores its value at a majority. A read asks a majority and takes the newest value. That
 * value may come from a write that has reached only a few nodes. So the reader stores it at a
 * majority before it returns. The whole state is on disk.
 */
import type { Algorithm } from "../algorithm.ts";
import { clearTimer, note, record, send, setTimer, type Effects, type Self } from "../protocol.ts";

const RESEND_MS = 70;

type Request = { kind: "query"; round: number } | { kind: "store"; round: number; value: number };
export type Message =
  | Request
  | { kind: "value"; round: number; value: number }
  | { kind: "ack"; round: number };

export interface State {
  /** This node's copy of the register. */
  value: number;
  /** The queued operations. The first one is running. */
  operations: string[];
  /** The number of the current request. Replies to earlier requests are ignored. */
  round: number;
  request: Request | undefined;
  replied: Set<number>;
  /** The value that the running operation writes or returns. */
  result: number;
}

export const abd: Algorithm<State, Message> = {
  name: "abd",
  title: "Quorum register (ABD)",
  source: 'Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in Message-Passing Systems" (1995)',
  invariant: "A read returns nothing older than what an earlier operation wrote or read.",
  safeguard: { text: "A reader stores its value at a majority before it returns." },
  scenario: {
    seed: 7618,
    safe: "The write of n1 is slow. n2 sees the new value at n1 and stores it at a majority before it returns. So n3 also reads 1.",
    unsafe:
      "n2 returns 1 while only n1 has it. n3 then asks a majority without n1 and reads the old value.",
  },
  faults: ["loss", "duplicate", "reorder", "partition", "crash", "restart", "pause", "omission"],
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: (all) => [
    { node: 1, name: "write", atMs: 4 },
    { node: 2, name: "read", jitterMs: 5 },
    { node: all.length, name: "read", atMs: 22, jitterMs: 10 },
  ],
  init: () => ({
    value: 0,
    operations: [],
    round: 0,
    request: undefined,
    replied: new Set(),
    result: 0,
  }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command":
        if (state.operations.push(input.name) === 1) yield* begin(state, self);
        break;
      case "query":
        yield send(input.from, { kind: "value", round: input.round, value: state.value });
        break;
      case "store":
        state.value = Math.max(state.value, input.value);
        yield send(input.from, { kind: "ack", round: input.round });
        break;
      case "value":
      case "ack":
        if (input.round !== state.request?.round) break;
        if (input.kind === "value") state.result = Math.max(state.result, input.value);
        if (state.replied.add(input.from).size < self.majority) break;
        if (input.kind === "value" && self.safe) yield* communicate(state, "store", self);
        else yield* end(state, self);
        break;
      case "timer":
      case "restart":
        yield* transmit(state, self);
        break;
      default:
    }
  },

  violation({ history }) {
    let newest = { node: 0, value: 0 };
    const newestAtBegin = new Map<number, typeof newest>();
    for (const { node, event, value } of history) {
      if (event === "begin") newestAtBegin.set(node, newest);
      const before = newestAtBegin.get(node);
      if (event === "begin" || before === undefined) continue;
      if (value < before.value)
        return `n${node} read ${value}, but it began after n${before.node} had finished with ${before.value}.`;
      if (value > newest.value) newest = { node, value };
    }
    return undefined;
  },
  goal: ({ alive }) => alive.every(({ operations }) => operations.length === 0),
  label: (message) => ("value" in message ? `${message.kind} ${message.value}` : message.kind),
};

function* begin(state: State, self: Self): Effects<Message> {
  yield record("begin");
  const isWrite = state.operations[0] === "write";
  state.result = isWrite ? state.value + 1 : 0;
  yield* communicate(state, isWrite ? "store" : "query", self);
}

/** Sends a request to all nodes. The operation continues when a majority has replied. */
function* communicate(state: State, kind: Request["kind"], self: Self): Effects<Message> {
  const round = ++state.round;
  state.request = kind === "query" ? { kind, round } : { kind, round, value: state.result };
  state.replied.clear();
  yield* transmit(state, self);
}

function* transmit({ request, replied }: State, { all }: Self): Effects<Message> {
  if (request === undefined) return;
  yield send(
    all.filter((id) => !replied.has(id)),
    request,
  );
  yield setTimer("resend", RESEND_MS);
}

function* end(state: State, self: Self): Effects<Message> {
  state.request = undefined;
  yield clearTimer("resend");
  yield record("end", state.result);
  yield note(
    state.operations.shift() === "write"
      ? `has written ${state.result}`
      : `read returns ${state.result}`,
  );
  if (state.operations.length > 0) yield* begin(state, self);
}
