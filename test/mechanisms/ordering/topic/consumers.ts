/** Helpers for the tests of a topic's groups. */
import assert from "node:assert/strict";
import type { GroupLag } from "../../../../src/mechanisms/ordering/topic/consumer/lag.ts";
import type { TopicHandle } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { upTo } from "../../../support/shorthands.ts";

export async function lagOf(
  topic: Pick<TopicHandle, "explain">,
  name = "billing",
): Promise<GroupLag> {
  const found = (await topic.explain()).groups.find(({ group }) => group === name);
  return found ?? assert.fail(`there is no group ${name}`);
}

/** Publishes the numbers from `first` on. */
export function publishNumbers(
  topic: Pick<TopicHandle<number>, "publishMany">,
  count: number,
  { partition = 0, first = 0 } = {},
): Promise<unknown> {
  return topic.publishMany(upTo(count).map((n) => ({ payload: first + n, partition })));
}

/** Adds up the stored counts of all periods. */
export async function totalsOf(topic: Pick<TopicHandle, "stats">, group = "billing") {
  const totals = { added: 0, done: 0, failed: 0, attempts: 0, waitedMs: 0, workedMs: 0 };
  for (const period of await topic.stats({ group, by: "hour" }))
    for (const name of Object.keys(totals) as (keyof typeof totals)[]) totals[name] += period[name];
  return totals;
}
