/** `event.transact`: the loop of `q.transact`, with a commit that also moves the group's position. */
import { must } from "../../../../base/assert.ts";
import type { Bytes } from "../../../../base/bytes.ts";
import { fail, QuorateError } from "../../../../base/errors.ts";
import { requireKnownOptions } from "../../../../contract/call-options.ts";
import { OPEN_END } from "../../../../contract/requests.ts";
import { changesOf, runAttempts } from "../../../agreement/transact/transact.ts";
import type { Attempt, Transaction } from "../../../agreement/transact/transaction.ts";
import type { JoinOptions } from "../../../../contract/sql.ts";
import { relatedObject, type PrimitiveObject, waitForStaged } from "../../../kit/object/object.ts";
import { TOPIC, topicDefinitionOf, topicRefOf } from "../definition.ts";
import { joinEvents, prepareEvent } from "../events.ts";
import type { TopicRef } from "../layout.ts";
import type { EventLines } from "../log.ts";
import type { Fenced } from "./positions.ts";
import { type Read, transact, type TransactArgs } from "./procedures.ts";
import type {
  EventTransacted,
  EventTransaction,
  EventTransactOptions,
  FenceRefusal,
} from "./api.ts";

type Target = Omit<TransactArgs, "reads" | "writes" | "appends">;
type Appends = TransactArgs["appends"];

/** The keys of `q.kv` are UTF-8, which has no such byte. */
const AFTER_ALL_KEYS = "\xff";

export function fenceRefusal(reason: Fenced): FenceRefusal {
  const why =
    reason === "reset"
      ? "the group was reset or deleted after the event was read, or the store may have lost writes"
      : "a later owner has opened the partition";
  return { ok: false, reason, why };
}

/** See `transact` in `GroupEvent`. */
export async function transactEvent<R>(
  on: PrimitiveObject,
  target: Target,
  work: (tx: EventTransaction) => R | Promise<R>,
  options: Omit<EventTransactOptions, "includeEarlier">,
  onOverlap: () => void,
): Promise<EventTransacted<R>> {
  return await runAttempts(
    on.layer,
    (tx) => collect(on, tx, work),
    options,
    async (attempt, { value, appends, topics }, call): Promise<EventTransacted<R> | "conflict"> => {
      const args = { ...target, ...keysOf(on.layer.prefix, attempt), appends };
      const left = await waitForStaged(on, call, topics);
      const outcome = await on.unordered.urgent
        .run(transact, args, left)
        .catch((error: unknown) => {
          // The first counts of a minute take further keys, unless they are brief.
          if (!QuorateError.is(error, "TOO_MANY_OPERATIONS")) throw error;
          return on.unordered.urgent.run(transact, { ...args, isBrief: true }, left);
        });
      if (outcome === "committed") return { ok: true, duplicate: false, value };
      if (outcome === "duplicate") return { ok: true, duplicate: true };
      if (outcome === "overlap" || outcome === "letter") {
        onOverlap();
        throw overlap(on, outcome);
      }
      return outcome === "conflict" ? outcome : fenceRefusal(outcome);
    },
  );
}

function overlap({ object }: PrimitiveObject, cause: "overlap" | "letter"): Error {
  const what =
    cause === "letter"
      ? "the transaction wrote nothing, because one of its events is a dead letter"
      : "another transaction has committed a part of this batch, so this one wrote nothing";
  return fail("CONTENTION", { object, what, remedy: "Throw, and the other events run again." });
}

/** Calls `work`, and returns its result with the events that it has published. */
async function collect<R>(
  on: PrimitiveObject,
  keys: Transaction,
  work: (tx: EventTransaction) => R | Promise<R>,
): Promise<{
  readonly value: R;
  readonly appends: Appends;
  readonly topics: readonly JoinOptions[];
}> {
  const staged = new Map<string, { topic: TopicRef; events: Promise<EventLines>[] }>();
  let hasEnded = false;
  const publish: EventTransaction["publish"] = (given, payload, routing = {}) => {
    if (hasEnded)
      throw on.invalid("publish was used after its callback had ended", "Await all work in it.");
    const definition = topicDefinitionOf(given);
    const to = relatedObject(on.layer, TOPIC, definition.name);
    requireKnownOptions(to.object, routing, { key: true, partition: true });
    const event = Promise.resolve(prepareEvent(to, definition, payload, routing));
    // If the callback throws, nobody awaits the schema's result.
    event.catch(() => {});
    if (!staged.has(to.name)) staged.set(to.name, { topic: topicRefOf(definition), events: [] });
    must(staged.get(to.name), "its topic").events.push(event);
  };
  let value: R;
  try {
    value = await work({ ...keys, publish });
  } finally {
    hasEnded = true;
  }
  const appends = [];
  for (const { topic, events } of staged.values())
    appends.push({ topic, events: joinEvents(await Promise.all(events)) });
  const topics = [...staged.keys()].map((name) => relatedObject(on.layer, TOPIC, name).inSql);
  return { value, appends, topics };
}

/** Converts an attempt's compares and writes. A procedure's keys do not include the namespace. */
function keysOf(namespace: Bytes, attempt: Attempt): Pick<TransactArgs, "reads" | "writes"> {
  const { compares, writes } = changesOf(attempt);
  const inside = (key: Bytes): string => key.slice(namespace.length);
  const reads = compares.map(({ key, end, target }): Read => {
    const value = Number(target.value);
    if (end === undefined) return { key: inside(key), revision: value };
    const isOpen = end === OPEN_END || !end.startsWith(namespace);
    return { key: inside(key), end: isOpen ? AFTER_ALL_KEYS : inside(end), revision: value - 1 };
  });
  return {
    reads,
    writes: writes.flatMap((write) => {
      if (write.kind === "put") return { key: inside(write.key), value: write.value };
      return write.kind === "deleteRange" ? { key: inside(write.key) } : [];
    }),
  };
}
