/** The faults that `checkSaga` injects, and the words in which it reports them. */
import { actionText } from "../mechanisms/agreement/saga/layout.ts";

/** A call of the user's code. A sleep, a signal or a lock counts as a "wait". */
export interface Site {
  readonly step: string;
  readonly action: "run" | "compensate" | "wait";
}

/** Each text continues a sentence that starts with the name of a site. */
const FAULT_TEXTS = {
  rejected: "fails for good before it has an effect",
  "reply-lost": "takes effect, but its reply is lost, so it is tried again",
  "replies-lost": "takes effect, but no reply arrives, so it fails for good",
  crash: "takes effect, and its process crashes before it can report that",
  late: "times out, and reaches its receiver only after the run has ended",
  cancel: "has not been reported when the run is cancelled",
  silence: "times out, because its signal does not arrive",
} as const;

/** A fault strikes only the first call of its site. */
export interface Fault extends Site {
  readonly is: keyof typeof FAULT_TEXTS;
}

/** A step that the run without faults has reached. */
export interface Reached extends Site {
  readonly isPivot: boolean;
  readonly hasCompensation: boolean;
  /** True for a signal that has `waitMs` or `timeoutMs`. */
  readonly canTimeOut: boolean;
}

const CALL_FAULTS = ["rejected", "reply-lost", "replies-lost", "crash"] as const;

/** Returns the faults of each scenario. Simple scenarios come first, because they explain most. */
export function scenariosOf(
  reached: readonly Reached[],
  hasLateSteps: boolean,
): readonly (readonly Fault[])[] {
  const pivotAt = reached.findIndex(({ isPivot }) => isPivot);
  const beforePivot = pivotAt < 0 ? reached : reached.slice(0, pivotAt);
  const undoable = beforePivot.filter(({ hasCompensation }) => hasCompensation);
  const at = ({ step, action }: Site, is: Fault["is"]): Fault => ({ step, action, is });
  const steps = reached.filter(({ action }) => action === "run");
  return [
    ...steps.flatMap((site) => CALL_FAULTS.map((is) => [at(site, is)])),
    ...reached.map((site) => [at(site, "cancel")]),
    ...reached.filter(({ canTimeOut }) => canTimeOut).map((site) => [at(site, "silence")]),
    ...undoable.flatMap((site) =>
      CALL_FAULTS.map((is) => [at(site, "cancel"), at({ ...site, action: "compensate" }, is)]),
    ),
    ...(hasLateSteps ? undoable : []).map((site) => [at(site, "late")]),
  ];
}

export function siteText({ step, action }: Site): string {
  return actionText(action, step);
}

export function scenarioText(faults: readonly Fault[]): string {
  const texts = faults.map((fault) => `${siteText(fault)} ${FAULT_TEXTS[fault.is]}`);
  return texts.join("; then ") || "nothing fails";
}
