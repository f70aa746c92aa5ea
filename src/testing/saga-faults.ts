/** The faults that `checkSaga` injects, and the words in which it reports them. */
import { actionText } from "../mechanisms/agreement/saga/layout.ts";

/** A call of the user's code. A sleep, a signal, a lock or the start of a child counts as a "wait". */
export interface Site {
  readonly step: string;
  readonly action: "run" | "compensate" | "wait";
  readonly index?: number | undefined;
  readonly round?: number | undefined;
  /** In a child run: the step or item that has started it. */
  readonly parent?: Site | undefined;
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
  /** True if it has a compensation, and comes before the pivot of its saga. */
  readonly isUndoable: boolean;
  /** True for a signal that has `waitMs` or `timeoutMs`. */
  readonly canTimeOut: boolean;
}

const CALL_FAULTS = ["rejected", "reply-lost", "replies-lost", "crash"] as const;

/** Returns the faults of each scenario. Simple scenarios come first, to ease debugging. */
export function scenariosOf(
  all: readonly Reached[],
  hasLateSteps: boolean,
): readonly (readonly Fault[])[] {
  const reached = sample(all);
  const undoable = reached.filter(({ isUndoable }) => isUndoable);
  const at = (site: Site, is: Fault["is"]): Fault => ({ ...site, is });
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

/** Keeps the first, a middle and the last item or round of each step, and the sites in their children. */
function sample(sites: readonly Reached[]): readonly Reached[] {
  const stepOf = ({ step, parent }: Site): string => siteText({ step, parent, action: "run" });
  const positionOf = ({ index, round = 1 }: Site): number => index ?? round - 1;
  const sorted = sites.toSorted((a, b) => positionOf(a) - positionOf(b));
  const lasts = new Map(sorted.map((site) => [stepOf(site), positionOf(site)]));
  const isKept = (site: Site | undefined): boolean => {
    if (site === undefined) return true;
    const last = lasts.get(stepOf(site)) ?? 0;
    return [0, Math.floor(last / 2), last].includes(positionOf(site)) && isKept(site.parent);
  };
  return sites.filter(isKept);
}

/** Describes a site without run ids, because those of child runs differ between scenarios. */
export function siteText(site: Site): string {
  const own = actionText(site.action, site.step, site);
  return site.parent === undefined ? own : `${own} in the child of ${siteText(site.parent)}`;
}

export function scenarioText(faults: readonly Fault[]): string {
  const texts = faults.map((fault) => `${siteText(fault)} ${FAULT_TEXTS[fault.is]}`);
  return texts.join("; then ") || "nothing fails";
}
