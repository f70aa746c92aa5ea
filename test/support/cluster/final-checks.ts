/**
 * The checks at the end of a cluster simulation:
 *
 * - No acknowledged write is lost.
 * - A retried command was applied once.
 * - The history checker finds the recorded history valid. An inconclusive verdict fails.
 * - Members at the same log index have byte-identical state.
 *
 * The clients check two more properties during the run: revisions never decrease, and a lock has
 * one holder at a time.
 */
import { assert } from "../../../src/base/assert.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Reply, Request } from "../../../src/contract/requests.ts";
import { check } from "../../../src/testing/checker/check.ts";
import { historyOf } from "../../../src/testing/checker/history/builder.ts";
import { stateSum } from "../../../src/testing/simulator/state-checksum.ts";
import type { Facts } from "./retrying-client.ts";
import { SCOPE, TTL_MAX_MS } from "./keyspace-client.ts";
import type { Node } from "./node.ts";
import type { Recording } from "./recording.ts";

/** Revision of an empty store. */
const SINCE = 1;
/** How early a lease is allowed to expire. The margin covers one clock tick and one disk write. */
const MARGIN_MS = 5;

type Send = (request: Request) => Promise<Reply>;

/** Checks that every acknowledged write, increment and lease is present. */
export async function checkDurability(send: Send, facts: Facts): Promise<void> {
  const read = async (key: string): Promise<number> => {
    const reply = await send({ kind: "range", key: utf8(key) });
    assert(reply.ok && "kvs" in reply.response, "a key can be read");
    return Number(reply.response.kvs[0]?.value ?? "0");
  };
  for (const [key, number] of facts.numbers) {
    const found = await read(key);
    assert(found >= number, `${key} is ${found}, ${number} was acknowledged`);
  }
  const { counted, uncertain } = facts;
  const found = await read("count");
  assert(
    counted <= found && found <= counted + uncertain,
    `the count is ${found}, ${counted} were acknowledged and ${uncertain} are uncertain`,
  );
  const leases = await send({ kind: "leases" });
  assert(leases.ok && "ids" in leases.response, "leases can be read");
  const there = new Set(leases.response.ids);
  for (const id of facts.leases) assert(there.has(id), `lease ${id} was acknowledged`);
}

/**
 * Checks the recorded history. `drift` is the clock drift in percent. Returns the counts of checked
 * items.
 */
export function checkHistory(
  { events }: Recording,
  drift: number,
): Readonly<Record<string, number>> {
  if (events.length === 0) return {};
  const marginMs = MARGIN_MS + (TTL_MAX_MS * drift) / 100;
  const history = historyOf(events, { unitMs: 1, marginMs, since: SINCE, scope: [SCOPE] });
  const { result, verdicts } = check(history);
  const wrong = verdicts.find((each) => each.result !== "valid");
  const what = wrong?.violations[0];
  assert(
    result === "valid",
    `the history is ${result}: ${wrong?.check} ${what?.rule ?? ""} ${what?.what ?? ""}`,
  );
  return Object.assign({}, ...verdicts.map(({ counts }) => counts)) as Record<string, number>;
}

/**
 * Checks that members at the same commit index have identical snapshots. Returns the first member's
 * checksum.
 */
export async function checkSameState(members: readonly Node[]): Promise<number> {
  const sums: { readonly id: number; readonly sum: number; readonly index: number }[] = [];
  for (const { id, driver } of members) {
    const index = driver?.status().commitIndex ?? 0;
    const sum = driver === undefined ? 0 : await stateSum(driver);
    sums.push({ id, sum, index });
  }
  const [first, ...others] = sums;
  assert(first !== undefined, "there is a member");
  for (const { id, sum, index } of others)
    if (index === first.index)
      assert(
        sum === first.sum,
        `members ${first.id} and ${id} are in different states at ${index}`,
      );
  return first.sum;
}

/** Checks that members at the same commit index have the same configuration. */
export function checkSameMembers(members: readonly Node[]): void {
  const named = members.map(({ id, raft }) => {
    const config = raft?.log.configAt(raft.log.commit);
    return { id, commit: raft?.log.commit, config: JSON.stringify(config) };
  });
  for (const { id, commit, config } of named)
    for (const other of named)
      assert(
        commit !== other.commit || config === other.config,
        `at index ${commit}, member ${id} has the configuration ${config} and member ${other.id} has ${other.config}`,
      );
}
