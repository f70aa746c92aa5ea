/**
 * The observed-remove set: every node changes its copy at once, and the copies still end equal.
 *
 * Each update has a unique tag. A removal names the additions that its node has seen, and undoes
 * only those. So updates commute, and an addition wins over a concurrent removal. Updates are sent
 * until they are acknowledged. The whole state is on disk.
 *
 * This version remembers each tag. `orSet` in `quorate/structures` stores ranges of tags instead.
 */
import type { Algorithm } from "../algorithm.ts";
import { clearTimer, note, send, setTimer, type Effects, type Self } from "../protocol.ts";

const RESEND_MS = 70;

type Update =
  | { kind: "add"; tag: string; element: string }
  | { kind: "remove"; tag: string; element: string; observed: string[] };
type Message = Update | { kind: "ack"; tag: string };

interface State {
  readonly id: number;
  /** The element of each addition that is in force, by tag. */
  readonly additions: Map<string, string>;
  /** The tags that were removed. The addition may arrive after its removal. */
  readonly removed: Set<string>;
  readonly applied: Set<string>;
  /** This node's updates, each with the nodes that have not acknowledged it. */
  readonly sent: { readonly update: Update; to: readonly number[] }[];
}

export const orSet: Algorithm<State, Message> = {
  name: "or-set",
  title: "Observed-remove set",
  source:
    'Shapiro, Preguiça, Baquero and Zawirski, "A Comprehensive Study of Convergent and Commutative Replicated Data Types" (2011)',
  invariant: "Nodes that have applied the same updates have the same elements.",
  safeguard: { text: "A removal undoes only the additions that its node has seen." },
  scenario: {
    seed: 556,
    safe: "n2 removes the milk that n1 added, while n3 adds milk too. The removal names only the addition of n1, so all nodes keep milk.",
    unsafe:
      "The removal takes out any milk. n3 applies it after its own addition, and n2 before. They have the same updates and different sets.",
  },
  faults: ["loss", "duplicate", "reorder", "partition", "restart", "pause", "omission"],
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: (all) => [
    { node: 1, name: "add", value: "milk" },
    { node: 2, name: "remove", value: "milk", atMs: 24, jitterMs: 5 },
    { node: all.length, name: "add", value: "milk", atMs: 24, jitterMs: 5 },
  ],
  init: ({ id }) => ({
    id,
    additions: new Map(),
    removed: new Set(),
    applied: new Set(),
    sent: [],
  }),

  *step(state, input, self) {
    switch (input.kind) {
      case "command": {
        const [tag, element] = [`${self.id}.${state.sent.length + 1}`, input.value];
        const update: Update =
          input.name === "add"
            ? { kind: "add", tag, element }
            : { kind: "remove", tag, element, observed: tagsOf(state, element) };
        state.sent.push({ update, to: self.others });
        yield* apply(state, update, self);
        yield send(self.others, update);
        yield setTimer("resend", RESEND_MS);
        break;
      }
      case "add":
      case "remove":
        if (!state.applied.has(input.tag)) yield* apply(state, input, self);
        yield send(input.from, { kind: "ack", tag: input.tag });
        break;
      case "ack":
        for (const each of state.sent)
          if (each.update.tag === input.tag) each.to = each.to.filter((id) => id !== input.from);
        if (isAcknowledged(state)) yield clearTimer("resend");
        break;
      case "timer":
      case "restart":
        for (const { update, to } of state.sent) yield send(to, update);
        if (!isAcknowledged(state)) yield setTimer("resend", RESEND_MS);
        break;
      default:
    }
  },

  violation({ states }) {
    const byUpdates = new Map<string, State>();
    for (const state of states) {
      const updates = [...state.applied].sort().join();
      const other = byUpdates.get(updates) ?? state;
      if (format(other) !== format(state))
        return `After the same updates, n${other.id} has ${format(other)} and n${state.id} has ${format(state)}.`;
      byUpdates.set(updates, other);
    }
    return undefined;
  },
  goal: ({ states }) => states.every(isAcknowledged),
  label: (message) =>
    message.kind === "remove"
      ? `remove ${message.observed.join(", ") || "nothing"}`
      : `${message.kind} ${message.tag}`,
};

function* apply(state: State, update: Update, { safe }: Self): Effects<Message> {
  state.applied.add(update.tag);
  if (update.kind === "remove") {
    for (const tag of safe ? update.observed : tagsOf(state, update.element)) {
      state.additions.delete(tag);
      state.removed.add(tag);
    }
  } else if (!state.removed.has(update.tag)) state.additions.set(update.tag, update.element);
  yield note(`has ${format(state)}`);
}

function tagsOf({ additions }: State, element: string): string[] {
  return [...additions.keys()].filter((tag) => additions.get(tag) === element).sort();
}

function isAcknowledged({ sent }: State): boolean {
  return sent.every(({ to }) => to.length === 0);
}

function format({ additions }: State): string {
  return `{${[...new Set(additions.values())].sort().join(", ")}}`;
}
