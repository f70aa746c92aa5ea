/**
 * Two-phase commit. Node 1 is the coordinator. It commits only if every participant votes yes.
 *
 * A participant that voted yes is in doubt: it can neither commit nor abort on its own. It keeps
 * its locks for as long as the coordinator is down. So the protocol blocks, and under the fault
 * `crash` some runs never finish. Votes and decisions are on disk before they are sent.
 */
import { type Algorithm, formatNames } from "../algorithm.ts";
import { choose, note, send, setTimer, type Effects, type Input, type Self } from "../protocol.ts";

const COORDINATOR = 1;
const TIMEOUT_MS = 40;

type Decision = "commit" | "abort";

interface State {
  readonly id: number;
  vote: "yes" | "no" | undefined;
  decision: Decision | undefined;
  // Coordinator state.
  yes: Set<number>;
  acks: Set<number>;
}

type Message = { kind: "prepare" | "yes" | "no" | Decision | "ack" };

export const twoPhaseCommit: Algorithm<State, Message> = {
  name: "two-phase-commit",
  title: "Two-phase commit",
  source: 'Gray, "Notes on Data Base Operating Systems" (1978)',
  invariant: "If one node commits, all voted yes and none aborts.",
  safeguard: { text: "A participant that voted yes waits for the decision without a timeout." },
  scenario: {
    seed: 4404,
    safe: "The coordinator n1 commits and crashes. Its decision has not reached n3. n3 is blocked and keeps its locks until n1 restarts.",
    unsafe: "n3 stops waiting and aborts. The others have committed.",
  },
  faults: ["restart", "loss", "duplicate", "reorder", "partition", "pause", "drift"],
  bounds: { timersMax: 1, faultsMax: 1 },
  commands: () => [{ node: COORDINATOR, name: "end transaction" }],
  init: ({ id }) => ({ id, vote: undefined, decision: undefined, yes: new Set(), acks: new Set() }),
  step: (state, input, self) =>
    (self.id === COORDINATOR ? coordinator : participant)(state, input, self),
  violation({ states }) {
    const committed = states.filter(({ decision }) => decision === "commit");
    const against = states.find(({ vote, decision }) => vote !== "yes" || decision === "abort");
    if (committed.length === 0 || against === undefined) return undefined;
    return `${formatNames(committed)} committed, but n${against.id} ${against.vote === "yes" ? "aborted" : "did not vote yes"}.`;
  },
  goal: ({ alive }) => alive.every(({ decision }) => decision !== undefined),
  holds: (state) => state.id !== COORDINATOR && isInDoubt(state),
};

function* coordinator(state: State, input: Input<Message>, self: Self): Effects<Message> {
  switch (input.kind) {
    case "command":
      state.vote = "yes";
      yield send(self.others, { kind: "prepare" });
      yield setTimer("no answer", TIMEOUT_MS);
      break;
    case "yes":
      if (state.decision === undefined && state.yes.add(input.from).size === self.others.length)
        yield* announce(state, "commit", self);
      break;
    case "no":
      if (state.decision === undefined) yield* announce(state, "abort", self);
      break;
    case "timer":
    case "restart":
      if (state.vote !== undefined) yield* announce(state, state.decision ?? "abort", self);
      break;
    case "ack":
      state.acks.add(input.from);
      break;
    default:
  }
}

/** Sends the decision. A timer resends it until every participant has acknowledged it. */
function* announce(state: State, decision: Decision, { others }: Self): Effects<Message> {
  yield* decide(state, decision);
  const missing = others.filter((id) => !state.acks.has(id));
  if (missing.length === 0) return;
  yield send(missing, { kind: decision });
  yield setTimer("no answer", TIMEOUT_MS);
}

function* participant(state: State, input: Input<Message>, { safe }: Self): Effects<Message> {
  switch (input.kind) {
    case "prepare":
      // The participant votes no with a probability of 1 in 6.
      yield choose(6);
      break;
    case "choice":
      state.vote ??= input.value > 0 && state.decision === undefined ? "yes" : "no";
      yield send(COORDINATOR, { kind: state.vote });
      if (state.vote === "no") yield* decide(state, "abort");
      else yield setTimer("no decision", TIMEOUT_MS);
      break;
    case "timer":
    case "restart":
      if (!isInDoubt(state)) break;
      if (safe) yield note("is blocked");
      else yield* decide(state, "abort");
      break;
    case "commit":
    case "abort":
      yield* decide(state, input.kind);
      yield send(COORDINATOR, { kind: "ack" });
      break;
    default:
  }
}

function* decide(state: State, decision: Decision): Effects<Message> {
  if (state.decision !== undefined) return;
  state.decision = decision;
  yield note(`${decision}s`);
}

function isInDoubt({ vote, decision }: State): boolean {
  return vote === "yes" && decision === undefined;
}
