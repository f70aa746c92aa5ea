/**
 * Fixture for the primitives' conformance tests: two sessions on one backend, and assertion
 * helpers.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { ErrorCode } from "../../src/base/errors.ts";
import type { OnCommitment } from "../../src/contract/layer.ts";
import type { LockExplanation } from "../../src/mechanisms/selection/contention/explain.ts";
import type { Held } from "../../src/mechanisms/kit/holds/session-hold.ts";
import type { NotHeld } from "../../src/mechanisms/selection/contention/api.ts";
import type { Quorate } from "../../src/sdk/index.ts";
import { wrapped } from "../support/wrapped.ts";
import type { Variant, OpenVariant } from "../../src/conformance/variant.ts";

/** A backend and two sessions connected to it. */
export interface Sessions {
  readonly open: OpenVariant;
  /** A connection with the service name `ann`. */
  readonly a: Quorate;
  /** A connection with the service name `bob`. */
  readonly b: Quorate;
}

/**
 * TTL for a session whose lease the test revokes. The session renews every second, so it notices
 * the revocation within a second. The TTL is long enough that a brief machine stall does not expire
 * the session.
 */
export const REVOKED_TTL_MS = 3_000;

export type Test = (title: string, body: (sessions: Sessions) => Promise<void>) => void;

/**
 * Declares a suite whose tests share one backend and two sessions. Each test must use its own
 * object names. Up to `concurrency` tests run in parallel.
 */
export function onVariant(
  title: string,
  variant: Variant,
  suite: (test: Test) => void,
  concurrency = 1,
): void {
  describe(
    `${title} over ${variant.name}`,
    { skip: variant.skip ?? false, timeout: 240_000, concurrency },
    () => {
      let sessions: Sessions | undefined;
      before(async () => {
        const open = await variant.open();
        sessions = { open, a: await open.client("ann"), b: await open.client("bob") };
      });
      after(() => sessions?.open.close());
      suite(
        (name, body) =>
          void test(name, () => body(sessions ?? assert.fail("the backend is not open"))),
      );
    },
  );
}

export function expectHeld<H extends Held>(result: H | NotHeld): H {
  assert.equal(result.ok, true, result.ok ? "" : result.why);
  return result as H;
}

export function expectRefused(result: Held | NotHeld): NotHeld {
  assert.equal(result.ok, false, "expected a refusal, but the acquire succeeded");
  return result as NotHeld;
}

/** Returns a view of `q` that calls `after` when the procedure `verb` has run, before it replies. */
export function intercept(q: Quorate, verb: string, after: () => void): OnCommitment {
  return wrapped(q, (inner) => ({
    run: async (procedure, args, options) => {
      const reply = await inner.run(procedure, args, options);
      if (procedure.name.includes(`/${verb}@`)) after();
      return reply;
    },
  }));
}

/** Describes a definite error about `object`, for `assert.rejects` and `assert.throws`. */
export function definite(code: ErrorCode, object: string): object {
  return { code, outcome: "definite", object };
}

/** Revokes the lease of the session of `q`, as its expiry would. */
export async function revokeSession({ commitment }: Quorate): Promise<void> {
  const { lease } = await commitment.session();
  await commitment.keyspace.call({ kind: "leaseRevoke", id: lease });
}

/** Waits until `object` has exactly `count` waiters. */
export async function untilWaiting(
  object: { explain(): Promise<LockExplanation> },
  count: number,
): Promise<void> {
  for (;;) {
    const { waiting } = await object.explain();
    if (waiting === count) return;
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/**
 * Waits until a new watch is active, by calling `change` until an event appears in `seen`. The
 * watch may have missed part of that change, so `change` is then called once more.
 */
export async function untilWatching(
  seen: readonly unknown[],
  change: () => Promise<unknown>,
): Promise<void> {
  while (seen.length === 0) {
    await change();
    await new Promise((resolve) => setImmediate(resolve));
  }
  await change();
}

/** Waits until the last element of `seen` equals `last`. */
export async function untilLast<T>(seen: readonly T[], last: T): Promise<void> {
  while (seen.at(-1) !== last) await new Promise((resolve) => setImmediate(resolve));
}
