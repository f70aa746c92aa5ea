/**
 * The reads and writes of a quorum store, on any member of the mesh.
 *
 * Invariants:
 * - I1 A write goes to a second coordinator only if the first certainly did not begin it. Otherwise
 *   one write could become two versions, and one of them could outlive its replacement.
 * - I2 A write that was sent and misses its quorum is indefinite. Nothing is undone.
 * - I3 Read repair writes only to owners whose answer lacked something. No caller waits for it.
 */
import type { Bytes } from "../../base/bytes.ts";
import { asFailure, fail, QuorateError } from "../../base/errors.ts";
import type { Vector } from "../../structures/ordering/logical.ts";
import type { QuorumWritten } from "./api.ts";
import { BACKGROUND_TIMEOUT_MS, problemOf, type Gathered, type Links } from "./links.ts";
import type { Quorum, Write } from "./messages.ts";
import { merged, recordBytes, tooLarge, WRITTEN_BYTES_MAX, type KeyRecord } from "./record.ts";

/** The coordinator gets this share of the time, so that its error reaches the caller in time. */
const COORDINATOR_SHARE = 0.9;

export async function readRecord(
  links: Links,
  key: string,
  quorum: Quorum,
  signal: AbortSignal | undefined,
): Promise<KeyRecord> {
  const reading = links.gather(key, quorum, async (to, timeoutMs) => {
    return (await links.ask(to, key, { kind: "read" }, { timeoutMs, signal })).record;
  });
  void reading.all.then((all) => repair(links, key, all));
  const { answers, problems } = await reading.quorum;
  if (answers.size >= quorum.size) return merged(...answers.values());
  const what = `${answers.size} of the ${quorum.size} replicas that a read needs have answered`;
  throw noQuorum(links, signal, "definite", what, problems);
}

async function repair(links: Links, key: string, { answers }: Gathered<KeyRecord>): Promise<void> {
  const record = merged(...answers.values());
  const bytes = recordBytes(record);
  const stale = links.placement.owners(key).filter((owner) => {
    const answer = answers.get(owner);
    return answer !== undefined && recordBytes(answer) !== bytes;
  });
  const options = { timeoutMs: BACKGROUND_TIMEOUT_MS };
  await Promise.allSettled(
    stale.map((to) => links.ask(to, key, { kind: "merge", record }, options)),
  );
}

/** Without `value`, it deletes. */
export async function writeRecord(
  links: Links,
  key: string,
  { value, context }: { readonly value?: Bytes | undefined; readonly context: Vector },
  quorum: Quorum,
  signal: AbortSignal | undefined,
): Promise<QuorumWritten> {
  if (value !== undefined && value.length > WRITTEN_BYTES_MAX) throw tooLarge(links.object);
  const { clock } = links.peers;
  const deadlineMs = clock.monotonicMs() + quorum.timeoutMs;
  const problems: string[] = [];
  for (const coordinator of links.coordinators(key, quorum.isSloppy)) {
    const timeoutMs = deadlineMs - clock.monotonicMs();
    if (timeoutMs <= 0 || signal?.aborted === true) break;
    const share = { ...quorum, timeoutMs: Math.floor(timeoutMs * COORDINATOR_SHARE) };
    const write: Write = { kind: "write", value, context, quorum: share };
    try {
      const reply = await links.ask(coordinator, key, write, { timeoutMs, signal });
      if (reply.storedAt.length >= quorum.size) return { storedAt: reply.storedAt };
      problems.push(reply.problems.slice(0, 1_000));
      break;
    } catch (error) {
      if (QuorateError.is(error, "TOO_LARGE")) throw error;
      problems.push(problemOf(coordinator, error));
      if (asFailure(error, coordinator).outcome === "indefinite") break;
    }
  }
  if (problems.length === 0) throw notSent(links, signal);
  const what = `fewer than ${quorum.size} replicas have acknowledged the write`;
  throw noQuorum(links, signal, "indefinite", what, problems);
}

function notSent({ object }: Links, signal: AbortSignal | undefined): QuorateError {
  const isAborted = signal?.aborted === true;
  const what = `the call ${isAborted ? "was aborted" : "timed out"} before the write was sent`;
  const failure = { object, what, remedy: "Try again.", outcome: "definite" } as const;
  return fail(isAborted ? "ABORTED" : "TIMEOUT", failure, signal?.reason);
}

function noQuorum(
  { object }: Links,
  signal: AbortSignal | undefined,
  outcome: "definite" | "indefinite",
  what: string,
  problems: readonly string[],
): QuorateError {
  const remedy =
    outcome === "definite"
      ? "Try again, or read with a smaller r."
      : "The write may still appear. Read the key, and write again with the new context.";
  if (signal?.aborted === true)
    return fail(
      "ABORTED",
      { object, what: "the call was aborted", remedy, outcome },
      signal.reason,
    );
  return fail("UNAVAILABLE", { object, what: `${what} (${problems.join("; ")})`, remedy, outcome });
}
