/**
 * Makes any keyspace behave like a remote backend that cannot run procedures. Requests and replies
 * are delayed, and a reply may be lost after the request was applied.
 *
 * This exposes cases that an embedded backend hides: asynchronous reads, conflicting writes and
 * unknown outcomes.
 */
import { fail } from "../../src/base/errors.ts";
import type { CallOptions, Keyspace } from "../../src/contract/keyspace.ts";
import type { Request, ResponseOf } from "../../src/contract/requests.ts";
import {
  OptimisticClient,
  type OptimisticOptions,
} from "../../src/backends/optimistic/optimistic.ts";
import { SendQueue } from "../../src/backends/send-queue/send-queue.ts";
import { keyspaceTime } from "./keyspace-time.ts";
import { sleep, type Clock } from "../../src/base/ports/clock.ts";
import type { Entropy } from "../../src/base/ports/entropy.ts";

/** Returns a `run` that uses only the plain requests of `backend`, as the etcd backend does. */
export function optimistic(
  backend: Pick<Keyspace, "label" | "call">,
  options: OptimisticOptions,
): Keyspace["run"] {
  const { pump } = new OptimisticClient(backend, options);
  const { label } = backend;
  const queue = new SendQueue({ clock: options.clock, label, merges: false });
  return (procedure, args, given) =>
    queue.run(procedure, args, given, (call) => pump.submit(procedure.contention(args), call));
}

export interface OptimisticKeyspaceOptions {
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Returns the delay of the next message. The default is 1 ms. */
  readonly delayMs?: (() => number) | undefined;
  /** Reports whether to drop the reply to this request. */
  readonly loses?: ((request: Request) => boolean) | undefined;
}

/**
 * Wraps `keyspace` with delays, and runs procedures optimistically on the client. Closing the
 * wrapper leaves `keyspace` open.
 */
export function optimisticKeyspace(
  keyspace: Keyspace,
  options: OptimisticKeyspaceOptions,
): Keyspace {
  const { clock, entropy, delayMs = () => 1, loses = () => false } = options;
  const label = `optimistic wrapper of ${keyspace.label}`;
  let closed = false;

  async function call<R extends Request>(
    request: R,
    given?: CallOptions,
  ): Promise<ResponseOf[R["kind"]]> {
    const { signal } = given ?? {};
    if (closed) throw closedError(label);
    await sleep(clock, delayMs(), signal);
    if (signal?.aborted === true) throw abortedError(`${request.kind} at ${label}`, signal.reason);
    const response = await keyspace.call(request, given);
    await sleep(clock, delayMs());
    if (!loses(request)) return response;
    throw fail("UNAVAILABLE", {
      object: `${request.kind} at ${label}`,
      what: "the reply was lost",
      remedy: "Read the current state before you retry.",
    });
  }

  const wrapper: Keyspace = {
    guarantee: { ...keyspace.guarantee, time: "clients" },
    label,
    call,
    watch: (request, given) => keyspace.watch(request, given),
    run: (procedure, args, given) =>
      closed ? Promise.reject(closedError(label)) : evaluate(procedure, args, given),
    status: () => keyspace.status(),
    observe: (listener) => keyspace.observe(listener),
    close: () => {
      closed = true;
      return Promise.resolve();
    },
  };
  const evaluate: Keyspace["run"] = optimistic(wrapper, {
    clock,
    entropy,
    ...keyspaceTime(keyspace, clock),
  });
  return wrapper;
}

function closedError(label: string): Error {
  const what = "this connection has been closed";
  return fail("CLOSED", { object: label, what, remedy: "Connect again, or close it later." });
}

function abortedError(object: string, reason: unknown): Error {
  const what = "was aborted before it was sent";
  return fail(
    "ABORTED",
    { object, what, remedy: "Nothing happened.", outcome: "definite" },
    reason,
  );
}
