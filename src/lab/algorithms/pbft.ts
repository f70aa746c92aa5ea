/**
 * PBFT orders requests even if f of 3f + 1 replicas lie. The primary proposes an order
 * (pre-prepare). The replicas compare the proposals that they received (prepare), and confirm that
 * a quorum agrees (commit). Any two quorums share an honest replica. If no quorum forms, the next
 * replica becomes the primary (view change).
 *
 * Instead of using signatures, the model does not let the liar forge a request or a certificate.
 *
 * There are no checkpoints and no state transfer, so a deceived replica lags until a view change.
 * Replicas do not retransmit, so links must be reliable.
 */
import { type Algorithm, findDivergence } from "../algorithm.ts";
import {
  clearTimer,
  note,
  send,
  setTimer,
  type Effect,
  type Effects,
  type Input,
  type Self,
} from "../protocol.ts";

const TIMEOUT_MS = 80;
/** The no-op request. */
const NULL = "null";

/** Assigns the sequence number `n` to `request` in `view`. Sequence numbers start at 1. */
interface Assignment {
  readonly view: number;
  readonly n: number;
  readonly request: string;
}

interface State {
  readonly id: number;
  /** On a replica, the requests not yet executed. On the client, the requests without a result. */
  waiting: string[];
  view: number;
  isChangingView: boolean;
  prePrepares: Assignment[];
  /** The senders of each prepare, commit and reply. */
  senders: Record<string, Set<number>>;
  /**
   * The sequence number assignments that have passed the prepare phase at this replica. Each stands
   * in for the paper's signed certificate.
   */
  prepared: Assignment[];
  viewChanges: { readonly from: number; readonly view: number; readonly prepared: Assignment[] }[];
  /** The executed requests. */
  log: string[];
}

type Message =
  | { kind: "request"; request: string }
  | { kind: "pre-prepare" | "prepare" | "commit" | "reply"; order: Assignment }
  | { kind: "view-change" | "new-view"; view: number; prepared: Assignment[] };

export const pbft: Algorithm<State, Message> = {
  name: "pbft",
  title: "PBFT against a lying primary",
  source: 'Castro and Liskov, "Practical Byzantine Fault Tolerance" (1999), §4',
  invariant: "Honest replicas execute the same requests in the same order.",
  safeguard: { text: "A quorum is 2f + 1 replicas, not f + 1, where f replicas may lie." },
  scenario: {
    seed: 1255,
    safe: "The primary n1 tells n2 that request 1 is empty (null), and tells the others that it is A. Only A gets three votes. n2 executes nothing.",
    unsafe:
      "Two votes are enough now, and the liar gives one to each side. n2 executes null, while n3 and n4 execute A.",
  },
  nodes: 4,
  outsiders: ["client"],
  faults: ["byzantine", "crash", "reorder", "duplicate", "pause", "drift"],
  bounds: { timersMax: 0, faultsMax: 0 },
  commands: (all) => [{ node: all.length + 1, name: "request", value: "A" }],
  init: ({ id }) => ({
    id,
    waiting: [],
    view: 0,
    isChangingView: false,
    prePrepares: [],
    senders: {},
    prepared: [],
    viewChanges: [],
    log: [],
  }),
  step: (state, input, self) => (self.all.includes(self.id) ? replica : client)(state, input, self),
  lies(message, { waiting, log }) {
    if (!("order" in message)) return [];
    const others = [...new Set([NULL, ...log, ...waiting])].filter(
      (each) => each !== message.order.request,
    );
    return others.map((request) => ({ ...message, order: { ...message.order, request } }));
  },
  violation: ({ states }) => findDivergence(states),
  goal: ({ states }) => states.at(-1)?.waiting.length === 0,
  label(message) {
    if ("order" in message) return `${message.kind} [${message.order.n}]=${message.order.request}`;
    return `${message.kind} ${message.kind === "request" ? message.request : message.view}`;
  },
};

/**
 * Runs the client (§4.1). It waits for f + 1 matching replies, because at least one of them is from
 * an honest replica.
 */
function* client(state: State, input: Input<Message>, self: Self): Effects<Message> {
  if (input.kind === "command") {
    state.waiting.push(input.value);
    yield send(primary(0, self), { kind: "request", request: input.value });
    yield setTimer("no result", TIMEOUT_MS);
  } else if (input.kind === "timer") {
    for (const request of state.waiting) yield send(self.all, { kind: "request", request });
  } else if (input.kind === "reply" && state.waiting.includes(input.order.request)) {
    // Count matching replies together even if their view numbers differ.
    if (
      senders(state, "reply", { ...input.order, view: 0 }).add(input.from).size <= maxFaulty(self)
    )
      return;
    state.waiting = state.waiting.filter((each) => each !== input.order.request);
    yield note(`${input.order.request} is done`);
  }
}

function* replica(state: State, input: Input<Message>, self: Self): Effects<Message> {
  switch (input.kind) {
    case "request":
      if (state.log.includes(input.request) || state.waiting.includes(input.request)) break;
      if (state.waiting.push(input.request) === 1 && !state.isChangingView)
        yield setProgressTimer(state);
      break;
    case "pre-prepare": {
      const { view, n } = input.order;
      if (
        input.from === primary(view, self) &&
        !assignmentsOf(state, view).some((each) => each.n === n)
      )
        state.prePrepares.push(input.order);
      break;
    }
    case "prepare":
      if (input.from !== primary(input.order.view, self))
        senders(state, "prepare", input.order).add(input.from);
      break;
    case "commit":
      senders(state, "commit", input.order).add(input.from);
      break;
    case "timer":
      if (state.waiting.length > 0 || state.isChangingView)
        yield* changeView(state, state.view + 1, self);
      break;
    case "view-change":
      if (state.viewChanges.some(({ from, view }) => from === input.from && view === input.view))
        break;
      state.viewChanges.push(input);
      yield* countViewChanges(state, input.view, self);
      break;
    case "new-view":
      if (
        input.from === primary(input.view, self) &&
        input.view >= state.view + (state.isChangingView ? 0 : 1)
      )
        yield* enterView(state, input.view, input.prepared);
      break;
    default:
  }
  if (!state.isChangingView) yield* advance(state, self);
}

/**
 * Advances each request in the current view through prepare, commit and execution, as far as the
 * received messages allow (§4.2).
 */
function* advance(state: State, self: Self): Effects<Message> {
  const { view } = state;
  const isPrimary = primary(view, self) === self.id;
  for (const request of isPrimary ? state.waiting : []) {
    const orders = assignmentsOf(state, view);
    if (orders.some((each) => each.request === request)) continue;
    const order = { view, n: orders.length + 1, request };
    state.prePrepares.push(order);
    yield send(self.others, { kind: "pre-prepare", order });
  }
  for (const order of assignmentsOf(state, view)) {
    const prepares = senders(state, "prepare", order);
    if (!isPrimary && !prepares.has(self.id)) {
      prepares.add(self.id);
      yield send(self.others, { kind: "prepare", order });
    }
    // The pre-prepare counts as the primary's vote.
    if (prepares.size + 1 < quorum(self)) continue;
    const commits = senders(state, "commit", order);
    if (!commits.has(self.id)) {
      commits.add(self.id);
      state.prepared.push(order);
      yield send(self.others, { kind: "commit", order });
    }
    if (commits.size >= quorum(self) && order.n === state.log.length + 1)
      yield* execute(state, order, self);
  }
}

function* execute(state: State, order: Assignment, self: Self): Effects<Message> {
  // A lying primary can give one request two sequence numbers. Execute the duplicate as a no-op.
  const request = state.log.includes(order.request) ? NULL : order.request;
  state.log.push(request);
  const wasWaiting = state.waiting.includes(request);
  state.waiting = state.waiting.filter((each) => each !== request);
  // The primary made progress, so the remaining requests get a full timeout (§4.4).
  if (wasWaiting && state.waiting.length > 0) yield setProgressTimer(state);
  yield note(`executes ${request}`);
  if (request !== NULL) yield send(self.all.length + 1, { kind: "reply", order });
}

/** Starts a view change (§4.4). */
function* changeView(state: State, view: number, self: Self): Effects<Message> {
  state.view = view;
  state.isChangingView = true;
  yield clearTimer("no progress");
  yield send(self.all, { kind: "view-change", view, prepared: state.prepared });
}

/**
 * Joins a view change once f + 1 replicas request it, because at least one of them is honest
 * (§4.5.2).
 */
function* countViewChanges(state: State, view: number, self: Self): Effects<Message> {
  const received = state.viewChanges.filter((each) => each.view === view);
  if (view > state.view && received.length > maxFaulty(self)) yield* changeView(state, view, self);
  if (view !== state.view || !state.isChangingView || received.length !== quorum(self)) return;
  yield setProgressTimer(state);
  if (primary(view, self) === self.id)
    yield send(self.all, {
      kind: "new-view",
      view,
      prepared: received.flatMap(({ prepared }) => prepared),
    });
}

/**
 * Enters a new view. Each replica computes the view's initial request order from the prepared
 * certificates, so the new primary cannot alter that order.
 */
function* enterView(state: State, view: number, prepared: readonly Assignment[]): Effects<Message> {
  state.view = view;
  state.isChangingView = false;
  const last = Math.max(0, ...prepared.map(({ n }) => n));
  const latestFirst = prepared.toSorted((a, b) => b.view - a.view);
  state.prePrepares = state.prePrepares.filter((each) => each.view !== view || each.n > last);
  for (let n = 1; n <= last; n++)
    state.prePrepares.push({
      view,
      n,
      request: latestFirst.find((each) => each.n === n)?.request ?? NULL,
    });
  yield note(`enters view ${view}`);
  yield setProgressTimer(state);
}

/**
 * Sets the view-change timer. The timeout grows with each view, so it eventually exceeds the
 * message delays.
 */
function setProgressTimer({ view }: State): Effect<Message> {
  return setTimer("no progress", TIMEOUT_MS * (view + 1));
}

function assignmentsOf({ prePrepares }: State, view: number): readonly Assignment[] {
  return prePrepares.filter((each) => each.view === view).sort((a, b) => a.n - b.n);
}

function senders(
  state: State,
  kind: Message["kind"],
  { view, n, request }: Assignment,
): Set<number> {
  return (state.senders[`${kind} ${view} ${n} ${request}`] ??= new Set());
}

function primary(view: number, { all }: Self): number {
  return (view % all.length) + 1;
}

/** Returns the paper's f, the maximum number of faulty replicas. */
function maxFaulty({ all }: Self): number {
  return Math.floor((all.length - 1) / 3);
}

/**
 * Returns the quorum size, which is 2f + 1 for 3f + 1 replicas. Any two quorums share f + 1
 * replicas.
 */
function quorum(self: Self): number {
  return self.safe ? Math.ceil((self.all.length + maxFaulty(self) + 1) / 2) : maxFaulty(self) + 1;
}
