/** The promises about what `q.find` and the `wait` of `explain` show of an outbox. */
import type { JobInfo } from "../../../../src/sdk/index.ts";
import { findItems, waitErrorMs } from "../../swarm/views.ts";
import type { World } from "../../swarm/world.ts";
import type { Promises, Sent } from "./swarm-promises.ts";

type Listed = readonly JobInfo<number>[];

/** Looks at the messages before and after the other views, and compares what has not changed. */
export async function checkViews(
  world: World,
  promises: Promises,
  slowMs: number,
  isRelayStopping: boolean,
): Promise<void> {
  const { sent } = promises;
  const before = await promises.look();
  // The choice moves with the log, because a random number would change the program.
  const message = sent[world.log.length % sent.length];
  if (message === undefined) return;
  const beganAt = world.now();
  // HIS-20: `slowMs` "applies to a reader that has only the name".
  const { wait, trouble = "" } = await world.q.outbox("o").explain();
  const [endedAt, items] = [world.now(), await findItems(world, message.id)];
  const after = await promises.look();

  const { longestMs = 0 } = wait ?? {};
  const shown = (): string => JSON.stringify({ wait, trouble, beganAt, before });
  const isOnlyWait = /^(\d+ ready(, )?)?(oldest waits [^,]+)?$/.test(trouble) && trouble !== "";
  const isTold = longestMs > slowMs ? trouble.includes("oldest waits") : !isOnlyWait;
  world.check("slow-is-trouble", isTold && (wait?.slowMs ?? slowMs) === slowMs, shown);
  const errorMs = waitErrorMs(world);
  world.check("wait-is-true", longestMs <= endedAt - (sent[0] as Sent).sentAt + errorMs, shown);
  // On a real backend, both lists can miss a message that changes its state.
  // A message that has snoozed waits since its first snooze, which QUE-134 tests.
  const hasSnoozes = before.some(({ snoozed }) => snoozed !== undefined);
  if (world.isExact && !hasSnoozes && statesOf(before) === statesOf(after)) {
    const due = before.filter(({ state }) => state === "ready" || state === "parked");
    // HIS-21: "it measures the job that was added first", and some others.
    due.sort((a, b) => Number(a.number.slice(1)) - Number(b.number.slice(1)));
    const times = due.map(({ dueAt }) => Number(dueAt));
    const isInRange =
      longestMs >= beganAt - (times[0] ?? beganAt) - errorMs &&
      longestMs <= endedAt - Math.min(endedAt, ...times) + errorMs;
    world.check("wait-is-true", isInRange && due.length > 0 === (wait !== undefined), shown);
  }

  if (items === undefined) return;
  const isOwn = ({ id }: { readonly id?: string | undefined }): boolean => id === message.id;
  const [listed, present] = [before.filter(isOwn), items.find(isOwn)];
  const isSteady = statesOf(listed) === statesOf(after.filter(isOwn));
  const isKnown = isSteady && (world.isExact || listed.length > 0);
  // A stopping relay releases what it has just claimed, which leaves no trace in the lists.
  const wasReleased =
    isRelayStopping &&
    !world.isExact &&
    listed[0]?.state === "ready" &&
    present?.state === "running";
  const isTrue =
    items.every(({ kind, name }) => kind === "outbox" && name === "o") &&
    (!isKnown || wasReleased || present?.state === listed[0]?.state) &&
    (message.tx !== "rollback" || items.length === 0) &&
    items.filter(({ state }) => state === "done").length <= (message.isDelivered ? 1 : 0);
  world.check("find-is-true", isTrue, () => JSON.stringify({ message, items, listed }));
}

function statesOf(listed: Listed): string {
  return JSON.stringify(
    listed.map(({ number, state, attempts, dueAt }) => [number, state, attempts, dueAt]),
  );
}
