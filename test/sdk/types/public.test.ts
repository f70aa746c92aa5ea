/**
 * Compile-time assertions about the public API's types. A false assertion does not compile. The
 * text of compiler errors is tested in `compiler-errors.test.ts`.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type {
  connect,
  ConnectionState,
  ConnectOptions,
  Backend,
  ErrorCode,
  Failure,
  Guarantee,
  LazyQuorate,
  Quorate,
  QuorateError,
  AcquireOptions,
  CampaignOptions,
  ElectionHandle,
  ElectionOptions,
  LockExplanation,
  FencingToken,
  guard,
  GuardHandle,
  HandoverOptions,
  Held,
  HeldExclusive,
  LeaseOptions,
  LockClaim,
  LockHandle,
  LockLease,
  LockOptions,
  LocksHandle,
  LocksOptions,
  Name,
  NotHeld,
  LockRunResult,
  RevokeOptions,
  RwLockHandle,
  SemaphoreHandle,
  SemaphoreOptions,
  LockEvent,
  LockWaitOptions,
  Weighted,
} from "quorate";

type Equal<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
type Extends<A, B> = A extends B ? true : false;
type IsAny<T> = 0 extends 1 & T ? true : false;
type Optional<T> = { [K in keyof T]-?: object extends Pick<T, K> ? K : never }[keyof T];
type Required<T> = Exclude<keyof T, Optional<T>>;
/**
 * True if every optional field accepts `undefined`, so that `{ signal: maybe }` compiles with the
 * strictest settings.
 */
type TakesUndefined<T> = Equal<
  { [K in Optional<T> & keyof T]: undefined extends T[K] ? never : K }[Optional<T> & keyof T],
  never
>;
/** The names of the members whose type, return type or awaited return type is `any`. */
type AnyIn<T> = {
  [K in keyof T]-?: T[K] extends (...given: never[]) => infer R
    ? IsAny<R> extends true
      ? K
      : IsAny<Awaited<R>> extends true
        ? K
        : never
    : IsAny<T[K]> extends true
      ? K
      : never;
}[keyof T];

/** Compiles only if every assertion is true. */
function all<T extends readonly true[]>(...proven: T): number {
  return proven.length;
}
function proof<T extends true>(): T {
  return true as T;
}

test("[API-10] connect returns a promise, and handles are created synchronously", () => {
  const count = all(
    proof<Equal<Awaited<ReturnType<typeof connect>>, Quorate>>(),
    proof<Equal<ReturnType<typeof connect.lazy>, LazyQuorate>>(),
    proof<Equal<ReturnType<Quorate["lock"]>, LockHandle>>(),
    proof<Equal<ReturnType<Quorate["rwlock"]>, RwLockHandle>>(),
    proof<Equal<ReturnType<Quorate["semaphore"]>, SemaphoreHandle>>(),
    proof<Equal<ReturnType<Quorate["election"]>, ElectionHandle>>(),
    proof<Equal<ReturnType<Quorate["locks"]>, LocksHandle>>(),
    proof<Equal<ReturnType<Quorate["guard"]>, GuardHandle>>(),
    proof<Extends<readonly ["orders", 42], Name>>(),
    proof<Equal<Extends<42, Name>, true>>(),
    proof<Equal<Parameters<typeof connect>[0], string | Backend | undefined>>(),
  );
  assert.equal(count, 11);
});

test("[API-10] results are disposable unions, discriminated by `ok`, with a fixed set of reasons", () => {
  type AcquireResult = Awaited<ReturnType<LockHandle["tryAcquire"]>>;
  type TryRunResult = Awaited<ReturnType<LockHandle["tryRun"]>>;
  const count = all(
    proof<Equal<AcquireResult, HeldExclusive | NotHeld>>(),
    proof<Equal<Extract<AcquireResult, { readonly ok: true }>, HeldExclusive>>(),
    proof<Extends<HeldExclusive, Held>>(),
    proof<Equal<Awaited<ReturnType<LocksHandle["tryAcquire"]>>, Held | NotHeld>>(),
    proof<Equal<NotHeld["reason"], "held" | "timeout">>(),
    proof<
      Equal<Extract<TryRunResult, { readonly ok: false }>["reason"], "held" | "timeout" | "lost">
    >(),
    proof<Equal<Extract<LockRunResult<7>, { readonly ok: true }>["value"], 7>>(),
    proof<Extends<Held, AsyncDisposable>>(),
    proof<Extends<NotHeld, AsyncDisposable>>(),
    proof<Extends<LockLease, AsyncDisposable>>(),
    proof<Extends<Awaited<ReturnType<ElectionHandle["campaign"]>>, AsyncDisposable>>(),
    proof<Extends<Quorate, AsyncDisposable>>(),
    // A handle holds no lock, so `await using` on a handle must not compile.
    proof<Equal<Extends<LockHandle, AsyncDisposable>, false>>(),
    proof<Equal<ConnectionState, "connected" | "suspended" | "resumed" | "lost">>(),
  );
  assert.equal(count, 14);
});

test("[API-10] a FencingToken is assignable to number, but a number is not a FencingToken", () => {
  const count = all(
    proof<Extends<FencingToken, number>>(),
    proof<Equal<Extends<number, FencingToken>, false>>(),
    proof<Equal<Held["token"], FencingToken>>(),
    proof<Equal<Parameters<Parameters<LockHandle["run"]>[0]>[0], HeldExclusive>>(),
    proof<Equal<LockLease["token"], FencingToken>>(),
    proof<Extends<FencingToken, Parameters<ReturnType<typeof guard>["admit"]>[0]>>(),
  );
  assert.equal(count, 6);
});

test("[API-10] only options without a safe default are required, and the rest accept undefined", () => {
  const count = all(
    proof<Equal<Required<SemaphoreOptions>, "permits">>(),
    proof<Equal<Required<LeaseOptions>, "ttlMs">>(),
    proof<Equal<Required<LockOptions>, never>>(),
    proof<Equal<Required<ConnectOptions>, never>>(),
    proof<Equal<Required<Parameters<ElectionHandle["lead"]>[1]>, "signal">>(),
    proof<Equal<Extends<"waitMs", keyof LockWaitOptions>, false>>(),
    proof<Equal<Required<RevokeOptions>, "reason">>(),
    proof<Equal<Required<HandoverOptions>, never>>(),
    // A campaign has no `within` option, because the locks that it names could be lost before the
    // next campaign.
    proof<Equal<Extends<"within", keyof CampaignOptions>, false>>(),
    proof<TakesUndefined<ConnectOptions>>(),
    proof<TakesUndefined<HandoverOptions>>(),
    proof<TakesUndefined<LockClaim>>(),
    proof<TakesUndefined<LocksOptions>>(),
    proof<TakesUndefined<RevokeOptions>>(),
    proof<TakesUndefined<AcquireOptions>>(),
    proof<TakesUndefined<CampaignOptions>>(),
    proof<TakesUndefined<ElectionOptions>>(),
    proof<TakesUndefined<LeaseOptions>>(),
    proof<TakesUndefined<LockOptions>>(),
    proof<TakesUndefined<SemaphoreOptions>>(),
    proof<TakesUndefined<Weighted>>(),
    proof<Equal<AcquireOptions["signal"], AbortSignal | undefined>>(),
  );
  assert.equal(count, 22);
});

test("[API-10] QuorateError.is narrows the type, error codes are a fixed set, and no member is `any`", () => {
  type Narrowed<F> = F extends ((error: unknown, code?: ErrorCode) => error is infer E) ? E : never;
  const count = all(
    proof<Equal<Narrowed<typeof QuorateError.is>, QuorateError>>(),
    proof<Equal<Extends<string, ErrorCode>, false>>(),
    proof<Equal<QuorateError["outcome"], "definite" | "indefinite">>(),
    proof<Equal<QuorateError["failure"], Failure>>(),
    proof<Equal<Extends<string, Guarantee["consistency"]>, false>>(),
    proof<Equal<AnyIn<Quorate>, never>>(),
    proof<Equal<AnyIn<LockHandle>, never>>(),
    proof<Equal<AnyIn<RwLockHandle>, never>>(),
    proof<Equal<AnyIn<SemaphoreHandle>, never>>(),
    proof<Equal<AnyIn<ElectionHandle>, never>>(),
    proof<Equal<AnyIn<HeldExclusive>, never>>(),
    proof<Equal<AnyIn<LocksHandle>, never>>(),
    proof<Equal<AnyIn<GuardHandle>, never>>(),
    proof<Equal<AnyIn<Held>, never>>(),
    proof<Equal<AnyIn<LockExplanation>, never>>(),
    proof<Equal<AnyIn<LockEvent>, never>>(),
    proof<Equal<AnyIn<QuorateError>, never>>(),
  );
  assert.equal(count, 17);
});
