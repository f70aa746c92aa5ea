/**
 * When a client sheds new work. Under lasting overload, each call would use up its time while it
 * waits, and none would succeed. So once the oldest call has waited for half of its timeout, each
 * further call displaces it. Refusing the newcomer would not do: the calls that wait already would
 * all be sent too late.
 */
import { fail, type QuorateError } from "../base/errors.ts";

/** So few waiting calls are no overload, however slow the backend is. */
const BACKLOG_MIN = 32;

/** Times are those of the monotonic clock. */
interface Backlog {
  readonly size: number;
  readonly oldest: { readonly calledAt: number; readonly timeoutMs: number };
  /** When the backend last replied to a call of this backlog. */
  readonly repliedAt: number;
}

/** Reports whether a further call displaces the oldest one. */
export function isOverloaded({ size, oldest, repliedAt }: Backlog, nowMs: number): boolean {
  const halfTimeoutAgo = nowMs - oldest.timeoutMs / 2;
  // A silent backend is not overloaded. Its calls wait, because it may return in time.
  return size >= BACKLOG_MIN && oldest.calledAt < halfTimeoutAgo && repliedAt > halfTimeoutAgo;
}

export function overloadedError(object: string): QuorateError {
  const what = "too many calls of this client wait for the backend, so this one was not sent";
  const remedy = "Make fewer calls at once, and try again later.";
  return fail("OVERLOADED", { object, what, remedy, details: { shed: true } });
}

/** Reports whether this client has shed the call. Such an error says nothing about the backend's health. */
export function wasShed(error: QuorateError): boolean {
  return error.details["shed"] === true;
}
