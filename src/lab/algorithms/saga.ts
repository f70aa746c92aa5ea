/**
 * A saga, with the same participants and failures as `two-phase-commit`. Node 1 is the orchestrator.
 * It runs one step at each other node in turn. If one fails, it compensates the steps in reverse order.
 *
 * Each step commits at once, so no participant keeps a lock while it waits for another node. The
 * price is isolation: others can see a step that is compensated later.
 *
 * A step that timed out may still happen, so the orchestrator compensates it too. The compensation
 * can then arrive before its step. The whole state is on disk.
 */
import { type Algorithm, formatNames } from "../algorithm.ts";
import {
  choose,
  clearTimer,
  note,
  send,
  setTimer,
  type Effects,
  type Input,
  type Self,
} from "../protocol.ts";

const ORCHESTRATOR = 1;
const TIMEOUT_MS = 40;

interface State {
  readonly id: number;
  // Orchestrator state.
  phase: "idle" | "forward" | "backward" | "completed" | "compensated";
  /** The participant whose answer the orchestrator waits for. */
  current: number;
  // Participant state.
  step: "committed" | "failed" | "compensated" | undefined;
}

type Message = { kind: "do" | "done" | "failed" | "undo" | "undone" };

export const saga: Algorithm<State, Message> = {
  name: "saga",
  title: "A saga",
  source: 'Garcia-Molina and Salem, "Sagas" (1987)',
  invariant: "After a saga has ended, either all its steps are in effect or none is.",
  safeguard: {
    text: "A participant remembers a compensation, and refuses a step that comes after it.",
  },
  scenario: {
    seed: 1793,
    safe: "n2 commits its step, which is visible at once. The step of n3 is slow, so n1 compensates both. The step reaches n3 after its compensation, and n3 refuses it.",
    unsafe:
      "n3 had nothing to undo, and forgets the compensation. The late step commits and stays.",
  },
  faults: ["restart", "loss", "duplicate", "reorder", "partition", "pause", "drift"],
  bounds: { timersMax: 1, faultsMax: 1 },
  commands: () => [{ node: ORCHESTRATOR, name: "start saga" }],
  init: ({ id }) => ({ id, phase: "idle", current: ORCHESTRATOR, step: undefined }),
  step: (state, input, self) =>
    (self.id === ORCHESTRATOR ? orchestrator : participant)(state, input, self),
  violation({ states: [first, ...participants] }) {
    if (!hasEnded(first)) return undefined;
    const isCompleted = first?.phase === "completed";
    const wrong = participants.filter(({ step }) => (step === "committed") !== isCompleted);
    if (wrong.length === 0) return undefined;
    return `The saga is ${first?.phase}, but the step of ${formatNames(wrong)} is ${isCompleted ? "not " : ""}in effect.`;
  },
  goal: ({ states }) => hasEnded(states[0]),
};

function* orchestrator(state: State, input: Input<Message>, { all }: Self): Effects<Message> {
  const { phase, current } = state;
  if (hasEnded(state)) return;
  if (phase === "idle") {
    if (input.kind !== "command") return;
    state.phase = "forward";
    state.current++;
  } else if (input.kind === "timer" || input.kind === "restart") state.phase = "backward";
  else if (!("from" in input) || input.from !== current) return;
  else if (phase === "forward" && input.kind === "done") state.current++;
  else if (input.kind === (phase === "forward" ? "failed" : "undone")) {
    state.phase = "backward";
    state.current--;
  } else return;

  if (state.current === ORCHESTRATOR || state.current > all.length) {
    state.phase = state.phase === "forward" ? "completed" : "compensated";
    yield clearTimer("no answer");
    yield note(`saga is ${state.phase}`);
    return;
  }
  yield send(state.current, { kind: state.phase === "forward" ? "do" : "undo" });
  yield setTimer("no answer", TIMEOUT_MS);
}

function* participant(state: State, input: Input<Message>, { safe }: Self): Effects<Message> {
  switch (input.kind) {
    case "do":
      // The step fails with a probability of 1 in 6.
      if (state.step === undefined) yield choose(6);
      if (state.step === "compensated") yield note("refuses the late step");
      break;
    case "choice":
      state.step ??= input.value > 0 ? "committed" : "failed";
      yield note(state.step === "committed" ? "commits" : "fails");
      yield send(ORCHESTRATOR, { kind: state.step === "committed" ? "done" : "failed" });
      break;
    case "undo":
      yield note(state.step === "committed" ? "compensates" : "has nothing to undo");
      if (safe || state.step === "committed") state.step = "compensated";
      yield send(ORCHESTRATOR, { kind: "undone" });
      break;
    default:
  }
}

function hasEnded(state: State | undefined): boolean {
  return state?.phase === "completed" || state?.phase === "compensated";
}
