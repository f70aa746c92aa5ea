/**
 * Simulates producers and readers of a topic, while processes and servers are killed, paused and
 * partitioned. Requests are also delayed and replies are lost, as on a backend that cannot repeat a
 * request safely by itself.
 */
import assert from "node:assert/strict";
import { QuorateError } from "../../../../src/base/errors.ts";
import type { TopicEvent } from "../../../../src/mechanisms/ordering/topic/events.ts";
import type { Publishing } from "../../../../src/mechanisms/ordering/topic/producer.ts";
import { topic } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { define } from "../../../../src/sdk/index.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";
import { disturb } from "../../disturb.ts";
import { lostReply, type Wrap, wrapped } from "../../../support/wrapped.ts";
import { eventsOf } from "./topics.ts";

/** The payload is the index of the call. */
const Log = define.topic<number>("log", { partitions: 2 });

interface Call {
  /** Identifies the producer. */
  readonly by: object;
  readonly epoch: number | undefined;
  outcome: "published" | "refused" | "unknown";
  place?: string;
}

type Outcomes = Record<Call["outcome"], number>;
type Event = TopicEvent<number>;

const chance = (share: number): boolean => Math.random() < share;
const placeOf = (at: Pick<Event, "partition" | "position">): string =>
  `${at.partition}/${at.position}`;

/** Runs one seed, and counts the calls by outcome. Throws `SimulationError` for a violation. */
export async function simulateTopic(seed: number, bug?: Wrap): Promise<Outcomes> {
  const outcomes = { published: 0, refused: 0, unknown: 0 };
  await simulate({ seed, faultsMs: 6_000, smallerRuns: 0 }, (world) => {
    const [calls, readers] = [[] as Call[], [] as Event[][]];
    for (const name of ["p", "q", "r"])
      world.process(name, async ({ q, calm }) => {
        const log = topic(wrapped(wrapped(q, lossy(world)), bug), Log);
        while (!calm.aborted) {
          // Two of the processes keep taking one name from each other.
          const named = name === "p" ? undefined : await log.producer("importer").catch(ignore);
          const producer = name === "p" ? log : named;
          for (let round = 0; producer && round < 5 && !calm.aborted; round++) {
            await world.sleep(Math.random() * 100);
            const burst = Array.from({ length: 1 + Math.floor(Math.random() * 4) });
            await Promise.race(burst.map(() => publishOne(producer, named?.epoch, calls)));
          }
        }
      });
    world.process("reader", async ({ q, calm }) => {
      const seen: Event[] = [];
      readers.push(seen);
      const follow = async (): Promise<void> => {
        for await (const event of q.topic(Log).read({ signal: calm })) seen.push(event);
      };
      await follow().catch(ignore);
    });
    disturb(world, ["p", "q", "r", "reader"]);
    world.process("compactor", async ({ calm }) => {
      for (; !calm.aborted; await world.sleep(1_000)) world.fault.compact({ left: 1 });
    });
    let log: readonly Event[] = [];
    world.process("auditor", async ({ q, calm }) => {
      while (!calm.aborted) await world.sleep(1_000);
      // By then, every call has ended.
      await world.sleep(15_000);
      log = await eventsOf(q.topic(Log));
    });
    world.check("each event is stored once, in order, and readers agree", () => {
      for (const { outcome } of calls) outcomes[outcome]++;
      checkLog(log, calls, readers);
    });
  });
  return outcomes;
}

function ignore(error: unknown): undefined {
  if (!QuorateError.is(error)) throw error;
}

/** Delays some requests, and loses some replies. */
export function lossy(world: World): Wrap {
  return (inner) => ({
    run: async (procedure, args, options) => {
      if (chance(0.1)) {
        const deliver = (): Promise<unknown> => inner.run(procedure, args).catch(ignore);
        void world.sleep(Math.random() * 400).then(deliver, () => {});
        throw lostReply();
      }
      const reply = await inner.run(procedure, args, options);
      if (chance(0.1)) throw lostReply();
      return reply;
    },
  });
}

async function publishOne(
  by: Publishing<number>,
  epoch: number | undefined,
  calls: Call[],
): Promise<void> {
  const call: Call = { by, epoch, outcome: "unknown" };
  const options = {
    key: chance(0.8) ? String(calls.length % 5) : undefined,
    timeoutMs: chance(0.3) ? 1 + Math.random() * 100 : 3_000,
  };
  try {
    call.place = placeOf(await by.publish(calls.push(call) - 1, options));
    call.outcome = "published";
  } catch (error) {
    if (!QuorateError.is(error)) throw error;
    if (error.outcome === "definite") call.outcome = "refused";
  }
}

function checkLog(
  log: readonly Event[],
  calls: readonly Call[],
  readers: readonly Event[][],
): void {
  const places = new Map(log.map((event) => [event.payload, placeOf(event)]));
  assert.equal(places.size, log.length, "an event is stored twice");
  for (const [n, { outcome, place }] of calls.entries())
    if (outcome !== "unknown")
      assert.equal(places.get(n), place, `event ${n} is not where its call said: ${outcome}`);
  for (const partition of [0, 1]) {
    const within = (events: readonly Event[]): Event[] =>
      events.filter((event) => event.partition === partition);
    const [stored, latest] = [within(log), new Map<unknown, number>()];
    let epochMax = 0;
    for (const [at, { position, payload }] of stored.entries()) {
      const { by, epoch = epochMax } = calls[payload] ?? {};
      assert.equal(position, at, "the positions have a gap");
      assert.ok(payload > (latest.get(by) ?? -1), "a producer's events are out of order");
      assert.ok(epoch >= epochMax, "a fenced producer has appended an event");
      latest.set(by, payload);
      epochMax = epoch;
    }
    for (const seen of readers.map(within))
      assert.deepEqual(seen, stored.slice(0, seen.length), "a reader saw another log");
  }
}
