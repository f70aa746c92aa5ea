/** A recorder that adds one timeline line per operation, with the request and its outcome. */
import { text } from "../base/bytes.ts";
import { QuorateError } from "../base/errors.ts";
import type { Request } from "../contract/requests.ts";
import type { Ending, Recorder, Invocation } from "./simulator/recorder.ts";
import type { Timeline } from "./simulator/timeline.ts";

/** These requests are frequent, so the timeline shows them only if they fail. */
const QUIET: ReadonlySet<Request["kind"]> = new Set(["leaseKeepAlive", "range", "status"]);
const SHOWN_MAX = 70;

export function operationLines(timeline: Timeline): Recorder {
  const open = new Map<number, Invocation>();
  return {
    invoked: (invocation) => void open.set(invocation.id, invocation),
    ended: (id, atMs, ending) => {
      const invocation = open.get(id);
      open.delete(id);
      if (invocation === undefined) return;
      const { request, process } = invocation;
      if (ending.kind === "ok" && QUIET.has(request.kind)) return;
      const tookMs = Math.round(atMs - invocation.atMs);
      timeline.detail(
        process,
        `${formatRequest(request)} → ${formatOutcome(ending)} (${tookMs} ms)`,
      );
    },
  };
}

function formatRequest(request: Request): string {
  switch (request.kind) {
    case "run":
      return procedureText(request.procedure, text(request.args));
    case "put":
      return `put ${text(request.key)} ${truncate(text(request.value))}`;
    case "range":
    case "deleteRange":
      return `${request.kind} ${text(request.key)}`;
    case "leaseKeepAlive":
    case "leaseRevoke":
      return `${request.kind} ${request.id.toString(16)}`;
    default:
      return request.kind;
  }
}

function formatOutcome(ending: Ending): string {
  if (ending.kind === "ok") {
    const { response } = ending;
    if (typeof response !== "object" || response === null) return "ok";
    if ("result" in response) return resultText(response.result);
    return "succeeded" in response && response.succeeded === false ? "conditions not met" : "ok";
  }
  const { error } = ending;
  if (QuorateError.is(error)) return `${error.code} (${ending.kind})`;
  return `${error instanceof Error ? error.message : String(error)} (${ending.kind})`;
}

/**
 * Formats a procedure call as its short name and its key. For example,
 * `selection/contention/enter@2` becomes `enter <key>`.
 */
function procedureText(name: string, args: string): string {
  const verb = /([^/@]+)@\d+$/.exec(name)?.[1] ?? name;
  return `${verb} ${truncate(subjectOf(JSON.parse(args)) ?? args)}`;
}

/** Returns the key or prefix in `args`. For a batch of locks, returns that of each step. */
function subjectOf(args: unknown): string | undefined {
  const { key, prefix, steps } = (args ?? {}) as Readonly<Record<string, unknown>>;
  const ofSteps = Array.isArray(steps) ? steps.flatMap((step) => subjectOf(step) ?? []) : [];
  return (
    [key, prefix].find((each) => typeof each === "string") ?? (ofSteps.join(", ") || undefined)
  );
}

/**
 * Summarises a procedure's result. If the result has a `state` or a `holder`, shows only the state
 * or the holder's key.
 */
function resultText(result: unknown): string {
  if (typeof result !== "object" || result === null)
    return truncate(JSON.stringify(result) ?? "ok");
  const { state, holder } = result as { readonly state?: unknown; readonly holder?: unknown };
  if (typeof state === "string") return state;
  if (typeof holder === "object" && holder !== null && "key" in holder)
    return `behind ${String(holder.key)}`;
  return truncate(JSON.stringify(result));
}

function truncate(value: string): string {
  return value.length > SHOWN_MAX ? `${value.slice(0, SHOWN_MAX - 1)}…` : value;
}
