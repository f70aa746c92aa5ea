/**
 * Kafka's idempotent producer. A producer that gets no acknowledgement cannot tell whether the record
 * or the acknowledgement was lost. So it sends the record again.
 *
 * Each producer numbers its records, and the broker remembers the next number of each producer. The
 * broker acknowledges a lower number without appending it. It refuses a higher one, which would leave
 * a gap. So up to five records can be in flight, and the log still has each once and in order.
 *
 * Not implemented: batches, and the epoch that fences an earlier run of a restarted producer.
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

const IN_FLIGHT_MAX = 5;
const RESEND_MS = 40;

interface State {
  readonly id: number;
  // Producer state. The index of a record is its sequence number.
  records: { value: string; status: "queued" | "sent" | "acknowledged" }[];
  // Broker state.
  log: { producer: number; value: string }[];
  next: Record<number, number>;
}

type Message =
  | { kind: "produce"; sequence: number; value: string }
  | { kind: "ack"; sequence: number };

export const idempotentProducer: Algorithm<State, Message> = {
  name: "idempotent-producer",
  title: "The idempotent producer",
  source: 'Apache Kafka, KIP-98, "Exactly Once Delivery and Transactional Messaging" (2017)',
  invariant:
    "The log has a producer's records at most once and in order, including all that were acknowledged.",
  safeguard: { text: "The broker appends only the next sequence number of each producer." },
  scenario: {
    seed: 60,
    safe: "The acknowledgement of B is lost, so n1 sends B again. The broker knows the number, and only acknowledges it. (#0 is a sequence number.)",
    unsafe: "The broker appends B a second time.",
  },
  nodes: 2,
  outsiders: ["broker"],
  faults: ["loss", "duplicate", "reorder", "partition", "crash", "pause", "omission", "drift"],
  bounds: { timersMax: 1, faultsMax: 1 },
  commands: () => [
    { node: 1, name: "send", value: "A" },
    { node: 1, name: "send", value: "B", atMs: 2 },
    { node: 2, name: "send", value: "C", jitterMs: 20 },
  ],
  init: ({ id }) => ({ id, records: [], log: [], next: {} }),
  step: (state, input, self) => (self.id > self.all.length ? broker : producer)(state, input, self),

  violation({ states }) {
    const log = states.at(-1)?.log ?? [];
    for (const { id, records } of states) {
      const stored = log.filter((each) => each.producer === id).map(({ value }) => value);
      if (stored.some((value, at) => value !== records[at]?.value))
        return `n${id} sent ${records.map(({ value }) => value).join(", ")}, but the log has ${stored.join(", ")}.`;
      const lost = records.slice(stored.length).find(({ status }) => status === "acknowledged");
      if (lost !== undefined) return `${lost.value} was acknowledged, but is not in the log.`;
    }
    return undefined;
  },
  goal: ({ alive }) =>
    alive.every(({ records }) => records.every(({ status }) => status === "acknowledged")),
  label: (message) =>
    `${message.kind} #${message.sequence}${message.kind === "produce" ? ` ${message.value}` : ""}`,
};

function* producer({ records }: State, input: Input<Message>, { all }: Self): Effects<Message> {
  if (input.kind === "command") records.push({ value: input.value, status: "queued" });
  const acknowledged = input.kind === "ack" ? records[input.sequence] : undefined;
  if (acknowledged !== undefined) acknowledged.status = "acknowledged";

  const open = [...records.entries()].filter(([, { status }]) => status !== "acknowledged");
  if (open.length === 0) yield clearTimer("resend");
  for (const [sequence, each] of open.slice(0, IN_FLIGHT_MAX)) {
    if (each.status === "sent" && input.kind !== "timer") continue;
    each.status = "sent";
    yield send(all.length + 1, { kind: "produce", sequence, value: each.value });
    yield setTimer("resend", RESEND_MS);
  }
}

function* broker({ log, next }: State, input: Input<Message>, { safe }: Self): Effects<Message> {
  if (input.kind !== "produce") return;
  const { from, sequence, value } = input;
  const expected = next[from] ?? 0;
  if (safe && sequence > expected) {
    yield note(`refuses: expects #${expected}`);
    return;
  }
  if (safe && sequence < expected) yield note(`has #${sequence} already`);
  else {
    log.push({ producer: from, value });
    next[from] = sequence + 1;
    yield note(`appends ${value}`);
  }
  yield send(from, { kind: "ack", sequence });
}
