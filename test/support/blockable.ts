/** A connection in virtual time that a transfer can block, with its second client. */
import { fail } from "../../src/base/errors.ts";
import { sleep } from "../../src/base/ports/clock.ts";
import { prng } from "../../src/base/prng.ts";
import type { Lineage } from "../../src/contract/epoch.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { bulkOf } from "../../src/contract/send-window.ts";
import { LARGE_BYTES, Spare } from "../../src/contract/spare.ts";
import { openSession } from "../../src/mechanisms/membership/session/session.ts";
import type { Virtual } from "../../src/testing/index.ts";
import { lostReply, wrapped } from "./wrapped.ts";

/** Returns a connection whose requests wait while `link.blockedUntil` is in the future. */
export function blockable({ q, clock }: Virtual) {
  const link = {
    blockedUntil: 0,
    /** How long each request takes on a free link, and how long a large one blocks it. */
    delayMs: 0,
    uploadMs: 0,
    /** Like a download on etcd, this counts as blocking, although requests pass. */
    downloads: false,
    /** How long the second client takes to open. */
    dialMs: 100,
    spareDelayMs: 0,
    refuses: false,
    /** If set, a blocked procedure fails after its timeout. */
    timesOut: false,
    dials: 0,
    open: 0,
    /** The arguments of the procedures that the second client has run. */
    passed: [] as string[],
    /** The bulk of the requests that are in flight on the second client, and its maximum. */
    spareBulk: 0,
    spareBulkMax: 0,
    spareLineage: undefined as Lineage | undefined,
    block: (ms: number) => void (link.blockedUntil = clock.elapsedMs + ms),
  };
  const isBlocked = (): boolean => clock.elapsedMs < link.blockedUntil;
  const free = async (args?: unknown): Promise<void> => {
    if (link.uploadMs > 0 && bulkOf(args) >= LARGE_BYTES) link.block(link.uploadMs);
    if (link.delayMs > 0) await clock.sleep(link.delayMs);
    if (isBlocked()) await clock.sleep(link.blockedUntil - clock.elapsedMs);
  };
  const on = wrapped(q, (inner) => ({
    batchesCalls: undefined,
    call: (...all) => free().then(() => inner.call(...all)),
    run: async (...all) => {
      const timeoutMs = all[2]?.timeoutMs ?? Infinity;
      if (link.timesOut && clock.elapsedMs + timeoutMs < link.blockedUntil) {
        await sleep(q.commitment.clock, timeoutMs, all[2]?.signal);
        const code = all[2]?.signal?.aborted === true ? "ABORTED" : "TIMEOUT";
        throw fail(code, { object: "link", what: "is blocked", remedy: "Try again." });
      }
      await free(all[1]);
      return await inner.run(...all);
    },
    spare: () => spare.get(isBlocked() || link.downloads),
  }));
  const open = async (signal: AbortSignal): Promise<Keyspace> => {
    link.dials++;
    await sleep(q.commitment.clock, link.dialMs, signal);
    if (link.refuses) throw lostReply();
    link.open++;
    const close = async (): Promise<void> => void link.open--;
    const { keyspace } = wrapped(q, (inner) => ({
      run: async (...all) => {
        link.passed.push(JSON.stringify(all[1]));
        link.spareBulkMax = Math.max(link.spareBulkMax, (link.spareBulk += bulkOf(all[1])));
        if (link.spareDelayMs > 0) await clock.sleep(link.spareDelayMs);
        link.spareBulk -= bulkOf(all[1]);
        return await inner.run(...all);
      },
    })).commitment;
    return { ...keyspace, lineage: () => link.spareLineage, close };
  };
  const spare: Spare = new Spare(on.commitment.keyspace, q.commitment.clock, open);
  const startSession = () =>
    openSession(on.commitment.keyspace, q.commitment.clock, { ttlMs: 10_000, entropy: prng(1) });
  return { on, link, spare, startSession };
}
