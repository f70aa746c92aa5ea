/**
 * The ports through which primitives report what they do in this process: channels for metrics, and
 * a tracer for spans. On Node, each channel is the diagnostics channel `quorate:<its name>`.
 */

/** The object that an event is about. */
export interface DiagnosticSubject {
  /** The primitive, such as `queue`. */
  readonly kind: string;
  readonly name: string;
}

/** The message of each channel. */
export interface DiagnosticEvents {
  /** A handler of a queue, an outbox, a saga or a schedule has ended. */
  readonly attempt: DiagnosticSubject & {
    /**
     * - `retry`: the handler failed, and another attempt follows. `failed`: none follows.
     * - `lost`: the handler stopped because its claim was lost.
     * - `released`: it stopped for a shutdown or a cancellation.
     * - `snoozed`: it threw a `Snooze`.
     */
    readonly outcome: "done" | "retry" | "failed" | "lost" | "released" | "snoozed";
    readonly durationMs: number;
    /**
     * For a first attempt: the time from `add`, or from a schedule's planned time, to the start. It
     * compares the backend's clock with that of this process.
     */
    readonly waitedMs: number | undefined;
  };
  /** A call that acquires a lock, a permit or leadership has ended. */
  readonly acquire: DiagnosticSubject & {
    /** `refused`: the result was `ok: false`. `error`: the call threw, or was aborted. */
    readonly outcome: "acquired" | "refused" | "error";
    readonly waitedMs: number;
  };
  /** A hold was released or handed over. `lost`: its session had ended before. */
  readonly release: DiagnosticSubject & {
    readonly outcome: "released" | "lost";
    readonly heldMs: number;
  };
  /** A limit has decided a call. `isOutage` is true if `onOutage` made the decision. */
  readonly limit: DiagnosticSubject & {
    readonly outcome: "admitted" | "refused";
    readonly isOutage: boolean;
  };
  /** A backend has been unavailable for a second, or that outage has ended. */
  readonly outage: { readonly backend: string; readonly isOver: boolean };
}

/** Check `hasSubscribers` before you build a message. `publish` never throws. */
export interface Channel<Message> {
  readonly hasSubscribers: boolean;
  publish(message: Message): void;
}

export type Channels = {
  readonly [Name in keyof DiagnosticEvents]: Channel<DiagnosticEvents[Name]>;
};

/** One attempt of a handler, as a tracer sees it. */
export interface TracedAttempt extends DiagnosticSubject {
  /** The id of the job, the message, the event or the run of a saga. A batch has none. */
  readonly id: string | undefined;
  /** The step of a saga, such as `charge` or `compensate charge`. */
  readonly step: string | undefined;
  /** The consumer group that handles an event. */
  readonly group: string | undefined;
  /** A batch has none. */
  readonly attempt: number | undefined;
  /** The number of jobs or events, if there are several. */
  readonly batchSize: number | undefined;
  /** The context of the parent span. Without it, the span starts a new trace. */
  readonly traceparent: string | undefined;
  /** The trace contexts that were stored with the work, each once. */
  readonly links: readonly string[];
}

/** Carries traces from producers to handlers. `quorate/otel` implements this for OpenTelemetry. */
export interface Tracer {
  /** Returns the context of the current span as a W3C `traceparent`, if there is such a span. */
  traceparent(): string | undefined;
  /** Calls `send` in a new span. `operation` is the method, such as `add` or `publishMany`. */
  send<R extends object>(
    to: DiagnosticSubject & { readonly operation: string },
    send: () => Promise<R>,
  ): Promise<R>;
  /** Calls `handler` in a new span. */
  process(attempt: TracedAttempt, handler: () => unknown): unknown;
}

/** Matches version 00 of a W3C `traceparent`. */
export const TRACEPARENT: RegExp = /^00-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}$/;
export const TRACEPARENT_LENGTH = 55;
