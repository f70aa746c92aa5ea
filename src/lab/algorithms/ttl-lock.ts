/**
 * A lock that expires, and a counter that it protects. Each node acquires the lock, reads the
 * counter and writes back the value plus 1.
 *
 * A paused holder does not notice that its lock has expired. No check in the holder can help,
 * because the pause can come right after the check. Only the storage can reject the stale holder,
 * by checking the fencing token.
 *
 * Reads carry the token too. Otherwise the old holder could write between the new holder's read and
 * write.
 */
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

/** Long enough for a holder that is not paused, which needs five messages of at most 10 ms each. */
const TTL_MS = 55;

type Client = { readonly role: "client"; isHolder: boolean; wanted: number };
type Lock = { readonly role: "lock"; token: number; /** The holder is first. */ queue: number[] };
type Storage = { readonly role: "storage"; token: number; count: number; writes: number };

type Message =
  | { kind: "acquire" }
  | { kind: "granted" | "read" | "written" | "refused" | "release"; token: number }
  | { kind: "value" | "write"; count: number; token: number };

export const ttlLock: Algorithm<Client | Lock | Storage, Message> = {
  name: "ttl-lock",
  title: "TTL lock with a fencing token",
  source:
    'Burrows, "The Chubby Lock Service" (2006), §2.4; Kleppmann, "How to do distributed locking" (2016)',
  invariant: "No update of the counter is lost.",
  safeguard: { text: "The storage refuses a token below the highest that it has seen." },
  scenario: {
    seed: 122,
    safe: "n2 is paused while it holds the lock. The lock expires, and n1 updates the counter. The storage refuses the late write of n2, which starts again.",
    unsafe:
      "n2 resumes and writes a result that is based on its old read. The update of n1 is lost.",
  },
  nodes: 2,
  outsiders: ["lock", "storage"],
  timing: "synchronous",
  faults: ["pause", "crash", "drift", "reorder"],
  commands: (all) => all.map((node) => ({ node, name: "add 1", jitterMs: 10 })),
  init({ id, all }) {
    if (id <= all.length) return { role: "client", isHolder: false, wanted: 0 };
    if (id === all.length + 1) return { role: "lock", token: 0, queue: [] };
    return { role: "storage", token: 0, count: 0, writes: 0 };
  },
  step(state, input, self) {
    if (state.role === "client") return client(state, input, self);
    return state.role === "lock" ? lock(state, input) : storage(state, input, self);
  },
  violation({ states }) {
    const stored = states.find((state) => state.role === "storage");
    if (stored === undefined || stored.count === stored.writes) return undefined;
    return `The storage accepted ${stored.writes} increments, but the counter is ${stored.count}.`;
  },
  goal: ({ alive }) => alive.every((state) => state.role !== "client" || state.wanted === 0),
  holds: (state) => state.role === "client" && state.isHolder,
};

function* client(state: Client, input: Input<Message>, { all }: Self): Effects<Message> {
  const [lockId, storageId] = [all.length + 1, all.length + 2];
  switch (input.kind) {
    case "command":
      state.wanted++;
      yield send(lockId, { kind: "acquire" });
      break;
    case "refused":
      state.isHolder = false;
      yield send(lockId, { kind: "acquire" });
      break;
    case "granted":
      state.isHolder = true;
      yield send(storageId, { kind: "read", token: input.token });
      break;
    case "value":
      yield send(storageId, { kind: "write", count: input.count + 1, token: input.token });
      break;
    case "written":
      state.isHolder = false;
      state.wanted--;
      yield send(lockId, { kind: "release", token: input.token });
      break;
    default:
  }
}

function* lock(state: Lock, input: Input<Message>): Effects<Message> {
  if (input.kind === "acquire") {
    if (state.queue.push(input.from) === 1) yield* grant(state);
  } else if (input.kind === "timer" || (input.kind === "release" && input.token === state.token)) {
    state.queue.shift();
    yield clearTimer("lock expires");
    yield* grant(state);
  }
}

function* grant(state: Lock): Effects<Message> {
  const [holder] = state.queue;
  if (holder === undefined) return;
  yield send(holder, { kind: "granted", token: ++state.token });
  yield setTimer("lock expires", TTL_MS);
}

function* storage(state: Storage, input: Input<Message>, { safe }: Self): Effects<Message> {
  if (input.kind !== "read" && input.kind !== "write") return;
  const { from, token } = input;
  state.token = Math.max(state.token, token);
  if (safe && token < state.token) {
    yield note(`refuses: token ${token} < ${state.token}`);
    yield send(from, { kind: "refused", token });
  } else if (input.kind === "write") {
    state.count = input.count;
    state.writes++;
    yield note(`counter is ${state.count}`);
    yield send(from, { kind: "written", token });
  } else yield send(from, { kind: "value", count: state.count, token });
}
