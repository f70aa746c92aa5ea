/** Live data of every primitive, written two hours before a move and used after it. */
import assert from "node:assert/strict";
import type { Clock } from "../../../src/base/ports/clock.ts";
import { DEADLINE_PREFIX, deadlineKey } from "../../../src/contract/deadline.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { descriptors } from "../../../src/mechanisms/descriptors.ts";
import { Quorate } from "../../../src/sdk/index.ts";
import { SAMPLES } from "../../mechanisms/tables.ts";
import { until } from "../../support/until.ts";
import { HOUR_MS } from "../releases/samples.ts";
import { shiftedClock } from "./in-process.ts";

export const PAST: Clock = shiftedClock(-2 * HOUR_MS);

function sampleOf(name: string): (typeof SAMPLES)[string] {
  const sample = SAMPLES[name] ?? assert.fail(`${name} has no sample`);
  if (name !== "schedule") return sample;
  // The fixture's schedule depends on the time of day.
  return {
    ...sample,
    write: (q) => q.schedule(name, { delayMs: HOUR_MS }).addTo("scheduled", "report"),
  };
}

/** The session is long enough to come along, so each hold must still be held after the move. */
export function clientOf(keyspace: Keyspace, clock: Clock): Quorate {
  const identity = { service: "fixture", host: "fixture", pid: 1 };
  return new Quorate(keyspace, { identity, sessionTtlMs: 600_000, clock, entropy: hostEntropy });
}

export async function writeSamples(q: Quorate, namespace: string): Promise<void> {
  for (const { name } of descriptors) await sampleOf(name).write(q.namespace(namespace), name);
}

export async function checkSamples(q: Quorate, namespace: string): Promise<void> {
  const overdue = {
    kind: "range",
    key: DEADLINE_PREFIX,
    end: deadlineKey(Date.now(), ""),
  } as const;
  await until(
    async () => (await q.commitment.keyspace.call(overdue)).kvs.length === 0,
    () => "the overdue deadlines to fire",
  );
  for (const { name } of descriptors)
    await sampleOf(name)
      .check(q.namespace(namespace), name)
      .catch((cause: unknown) => {
        throw new Error(`${name} in ${q.commitment.keyspace.label}`, { cause });
      });
}
