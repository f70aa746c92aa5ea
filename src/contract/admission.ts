/**
 * Controls how calls reach a backend in another process. A `Backlog` admits a call, and a `SendWindow`
 * decides when it is sent. Heartbeats and other urgent calls skip both.
 *
 * Each kind of request has its own pair, so that a flood holds up no other kind.
 * Plain writes share one pair, and so keep their order. So do procedures whose names match up to
 * the last slash.
 *
 * Urgent procedures are limited only in their number, again for each kind. While that limit is
 * reached, later calls of the kind wait behind them, urgent or not. So no call passes an urgent one.
 */
import type { QuorateError } from "../base/errors.ts";
import type { Clock } from "../base/ports/clock.ts";
import { awaitReply, type CallState, changesState } from "./await-reply.ts";
import { Backlog } from "./backlog.ts";
import { type RunOptions, TIMEOUT_MS } from "./keyspace.ts";
import type { Command, Reply, Request, ResponseOf } from "./requests.ts";
import { SendWindow, type WindowCall } from "./send-window.ts";
import { shedFailure } from "./shedding.ts";
import { requestBytes } from "./validate.ts";

const IN_FLIGHT_MAX = 1_024;

/** Sends a request. Its call times out at `deadline`, on the monotonic clock. */
export type SendRequest = (
  state: CallState,
  done: (reply: Reply) => void,
  deadline: number,
) => void;

interface Kind {
  readonly backlog: Backlog;
  readonly window: SendWindow;
  readonly urgentWindow: SendWindow;
  size: number;
}

export class Admission {
  /** The calls that have not ended, except for urgent ones. */
  readonly pending = { calls: 0, bytes: 0 };
  readonly #clock: Clock;
  readonly #label: string;
  readonly #inFlightMax: number;
  readonly #kinds = new Map<string, Kind>();

  constructor(clock: Clock, label: string, inFlightMax: number = IN_FLIGHT_MAX) {
    this.#clock = clock;
    this.#label = label;
    this.#inFlightMax = inFlightMax;
  }

  /** Like `awaitReply`, but `send` may run later or never. */
  call<R extends Request>(
    request: R,
    options: RunOptions | undefined,
    send: SendRequest,
    onAbandon: () => QuorateError | undefined,
  ): Promise<ResponseOf[R["kind"]]> {
    const [clock, label] = [this.#clock, this.#label];
    const timeoutMs = options?.timeoutMs ?? TIMEOUT_MS;
    const calledAtMs = clock.monotonicMs();
    const deadline = calledAtMs + Number(timeoutMs);
    const isOrdinary = !isUrgent(request, options);
    if (!isOrdinary && request.kind !== "run")
      return awaitReply(
        clock,
        label,
        request,
        options,
        (...all) => send(...all, deadline),
        onAbandon,
      );
    const { name, bytes } = classify(request);
    const kind = this.#kindOf(name);
    const { backlog, window, urgentWindow } = kind;
    if (isOrdinary && !backlog.admits(kind.size, timeoutMs)) return backlog.refuse();

    let call: WindowCall | undefined;
    let inUrgentWindow: WindowCall | undefined;
    const end = (hasReply: boolean): void => {
      if (call === undefined) return;
      const ended = call;
      call = undefined;
      if (isOrdinary) this.#count(kind, -1, bytes);
      window.remove(ended, hasReply);
      if (inUrgentWindow !== undefined) urgentWindow.remove(inUrgentWindow, hasReply);
    };
    const enter = (state: CallState, done: (reply: Reply) => void): void => {
      const finish = (reply: Reply): void => {
        const hasReply = reply.ok || reply.failure.retry === "never";
        if (isOrdinary && hasReply) backlog.noteReplies(1, calledAtMs);
        done(reply);
        end(hasReply);
      };
      const isWanted = (): boolean => {
        const leftMs = deadline - clock.monotonicMs();
        if (isOrdinary && leftMs < timeoutMs / 2 && backlog.isOverloadedFor(timeoutMs))
          finish({ ok: false, failure: shedFailure(label) });
        return call !== undefined && leftMs > 0 && options?.signal?.aborted !== true;
      };
      const pass = (): void => {
        if (isOrdinary && urgentWindow.hasRoom) return send(state, finish, deadline);
        inUrgentWindow = { bytes, isWanted, send: () => send(state, finish, deadline) };
        urgentWindow.add(inUrgentWindow, clock.monotonicMs());
      };
      call = { bytes, isWanted, send: pass };
      if (!isOrdinary) return pass();
      this.#count(kind, 1, bytes);
      window.add(call, calledAtMs);
    };
    return awaitReply(clock, label, request, options, enter, () => {
      const cause = onAbandon();
      end(false);
      return cause;
    });
  }

  /** Refuses a request that exceeds a fixed limit of the backend. */
  refuse(request: Request): Promise<never> {
    return this.#kindOf(classify(request).name).backlog.refuse();
  }

  /** Hands all waiting calls to the backend. Call it before the backend finishes or fails its calls. */
  flush(): void {
    for (const { window, urgentWindow } of this.#kinds.values()) {
      window.flush();
      urgentWindow.flush();
    }
  }

  #count(kind: Kind, change: 1 | -1, bytes: number): void {
    kind.size += change;
    this.pending.calls += change;
    this.pending.bytes += change * bytes;
  }

  #kindOf(name: string): Kind {
    let kind = this.#kinds.get(name);
    if (kind === undefined) {
      const window = new SendWindow(this.#clock, this.#inFlightMax);
      const urgentWindow = new SendWindow(this.#clock, this.#inFlightMax, Infinity);
      kind = { backlog: new Backlog(this.#clock, this.#label), window, urgentWindow, size: 0 };
      this.#kinds.set(name, kind);
    }
    return kind;
  }
}

export function isUrgent(request: Request, options: RunOptions | undefined): boolean {
  return options?.isUrgent === true || request.kind === "leaseKeepAlive";
}

function classify(request: Request): { readonly name: string; readonly bytes: number } {
  try {
    const { kind } = request;
    if (kind === "run") {
      const { procedure, args } = request;
      return { name: procedure.slice(0, procedure.lastIndexOf("/") + 1), bytes: args.length || 0 };
    }
    const isWrite =
      kind === "txn" ? changesState(request) : kind === "put" || kind === "deleteRange";
    return { name: isWrite ? "write" : kind, bytes: requestBytes(request as Command) || 0 };
  } catch {
    // The backend refuses a malformed request with a clear error.
    return { name: "malformed", bytes: 0 };
  }
}
