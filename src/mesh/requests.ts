/**
 * Requests to one member: the services that answer them, and the caller's time limit and errors.
 *
 * Invariants:
 * - I1 An error is definite only if the service did not start and never will.
 * - I2 A request that is cancelled before its service starts does not run.
 * - I3 The running requests of a service are bounded in number and bytes, also after their callers
 *   gave up. Each service has its own bound, so one that hangs stops no other.
 */
import { fail, type QuorateError } from "../base/errors.ts";
import { afterReading, type Cancel, type Clock } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { errorText } from "../mechanisms/kit/values/error-text.ts";
import { type Answer, failed, type FailureReason, FAILURES } from "./net/frames.ts";
import type { Withdraw } from "./net/outbound.ts";
import { REQUEST_BYTES_MAX, type Service } from "./peers.ts";

const RUNNING_MAX = 8_192;
const RUNNING_BYTES_MAX = 128 << 20;

/** Thrown by a service that refuses a payload before it has done anything. */
export class InvalidPayload extends Error {}

/** The running requests of one service. */
interface Load {
  count: number;
  bytes: number;
  hasWarned: boolean;
}

export class Services {
  readonly #object: string;
  readonly #warn: (message: string) => void;
  readonly #services = new Map<string, Service>();
  readonly #running = new Map<AbortController, Promise<void>>();
  readonly #loads = new Map<string, Load>();
  #isLeaving = false;

  constructor(object: string, warn: (message: string) => void) {
    this.#object = object;
    this.#warn = warn;
  }

  /** Describes each service that refuses requests, because too many of its own still run. */
  overloads(): string[] {
    return [...this.#loads].flatMap(([name, load]) => (isFull(load) ? overload(name, load) : []));
  }

  serve(name: string, service: Service): Cancel {
    if (this.#services.has(name)) {
      const remedy = "Stop the first one, or use another name.";
      throw fail("INVALID", {
        object: this.#object,
        what: `already serves ${JSON.stringify(name)}`,
        remedy,
      });
    }
    // A wrapper has its own identity, so a late cancel cannot remove a later registration.
    const own: Service = (body, request) => service(body, request);
    this.#services.set(name, own);
    return () => void (this.#services.get(name) === own && this.#services.delete(name));
  }

  /** Runs a service. Calls `done` once, unless the request is withdrawn. */
  run(from: string, name: string, body: Uint8Array, done: (answer: Answer) => void): Withdraw {
    const service = this.#services.get(name);
    const load = this.#loads.get(name) ?? { count: 0, bytes: 0, hasWarned: false };
    if (this.#isLeaving) done(failed("leaving", "is leaving the mesh"));
    else if (service === undefined) done(failed("no-handler", "has no handler for this request"));
    else if (isFull(load)) {
      if (!load.hasWarned) this.#warn(overload(name, load));
      load.hasWarned = true;
      done(failed("overloaded", `still runs ${load.count} of these requests`));
    } else {
      this.#loads.set(name, load);
      load.count++;
      load.bytes += body.length;
      return this.#start(service, from, body, done, () => {
        load.bytes -= body.length;
        if (--load.count === 0) this.#loads.delete(name);
      });
    }
    return () => false;
  }

  /** Refuses new requests. Resolves when those that run have ended. */
  async drain(): Promise<void> {
    this.#isLeaving = true;
    await Promise.all(this.#running.values());
  }
  abortAll(reason: QuorateError): void {
    for (const request of this.#running.keys()) request.abort(reason);
  }

  #start(
    service: Service,
    from: string,
    body: Uint8Array,
    done: (answer: Answer) => void,
    ended: () => void,
  ): Withdraw {
    const request = new AbortController();
    const { signal } = request;
    let hasStarted = false;
    const answer = async (): Promise<Answer> => {
      // A member that was paused reads a request together with its cancellation.
      await Promise.resolve();
      signal.throwIfAborted();
      hasStarted = true;
      const reply = await service(body, { from, signal });
      if (reply.length <= REQUEST_BYTES_MAX) return { kind: "reply", body: reply };
      return failed("handler-failed", `has a reply of ${reply.length} bytes, which is over 4 MiB`);
    };
    const finish = (result: Answer): void => {
      this.#running.delete(request);
      ended();
      if (!signal.aborted) done(result);
    };
    this.#running.set(request, answer().catch(failureOf).then(finish));
    return () => {
      const what = "the caller no longer waits for this request";
      request.abort(fail("CANCELLED", { object: this.#object, what, remedy: "Stop the work." }));
      return hasStarted;
    };
  }
}

function isFull({ count, bytes }: Load): boolean {
  return count >= RUNNING_MAX || bytes > RUNNING_BYTES_MAX;
}

function overload(name: string, { count }: Load): string {
  return `${name} refuses requests, because ${count} have not ended`;
}

function failureOf(error: unknown): Answer {
  return error instanceof InvalidPayload
    ? failed("invalid-payload", `refused the payload: ${error.message.slice(0, 1_000)}`)
    : failed("handler-failed", `ran the handler, which threw ${errorText(error)}`);
}

const REMEDIES: Readonly<Record<FailureReason, string>> = {
  "no-handler": "Call handle() on that member first.",
  "invalid-payload": "Send what the handler's schema accepts.",
  overloaded: "Send fewer requests at once.",
  leaving: "Ask another member.",
  "handler-failed": "Fix the handler. It may have done a part of its work.",
  "not-a-member": "Choose a member of the current view.",
  "result-dropped": "Ask for fewer large results at once.",
  unreachable: "Try again, or ask another member.",
  "connection-lost": "Repeat the request only if it is safe to run twice.",
};

export interface Call {
  /** Names the request in errors. */
  readonly object: string;
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Aborts when this member has left. */
  readonly closing?: AbortSignal | undefined;
}

/** Starts a request with `send`, and waits for its answer. */
export function awaitAnswer(
  { object, clock, timeoutMs, signal, closing }: Call,
  send: (done: (answer: Answer) => void) => Withdraw,
): Promise<Uint8Array> {
  const stops: Cancel[] = [];
  let withdraw: Withdraw = () => false;
  return new Promise<Uint8Array>((resolve, reject) => {
    const giveUp = (code: "ABORTED" | "CLOSED" | "TIMEOUT", what: string): void => {
      const outcome = withdraw() ? "indefinite" : "definite";
      const remedy = outcome === "definite" ? "It was not sent." : REMEDIES["connection-lost"];
      reject(fail(code, { object, what, remedy, outcome }, signal?.reason));
    };
    const aborted = (): void => giveUp("ABORTED", "was aborted");
    const closed = (): void => giveUp("CLOSED", "this member has left the mesh");
    if (signal?.aborted === true) return aborted();
    if (closing?.aborted === true) return closed();
    stops.push(onAbort(signal, aborted), onAbort(closing, closed));
    const timedOut = (): void =>
      giveUp("TIMEOUT", `got no answer within ${Math.round(timeoutMs)} ms`);
    if (timeoutMs < Infinity) stops.push(afterReading(clock, timeoutMs, timedOut));
    withdraw = send((answer) => {
      if (answer.kind === "reply") return resolve(answer.body);
      const { reason } = answer;
      const [code, outcome] = FAILURES[reason];
      const what = `the member ${answer.what.slice(0, 1_100)}`;
      const retry = reason === "handler-failed" ? "never" : undefined;
      reject(
        fail(code, { object, what, outcome, retry, remedy: REMEDIES[reason], details: { reason } }),
      );
    });
  }).finally(() => {
    for (const stop of stops) stop();
  });
}
