/** Records what the processes report, and compares it with a count of all clicks at once. */
import {
  type Click,
  type LateReport,
  WINDOW_MS,
  type WindowReport,
  windowStart,
} from "./protocol.ts";
import type { Traffic } from "./traffic.ts";

interface Batch {
  readonly clicks: Click[];
  /** The clicks that came after their own server had passed the window. No others may be late. */
  readonly stragglers: Set<Click>;
}

const nameOf = (page: string, startMs: number): string => `the window of ${page} from ${startMs}`;

export class Dashboard {
  readonly #batches = new Map<string, Batch>();
  readonly #windows = new Map<number, WindowReport>();
  readonly #late = new Map<number, LateReport>();

  constructor(traffic: Traffic, delayMs: number) {
    for (const clicks of traffic) {
      let highestMs = 0;
      for (const click of clicks) {
        const startMs = windowStart(click.atMs);
        const name = nameOf(click.page, startMs);
        const batch = this.#batches.get(name) ?? { clicks: [], stragglers: new Set() };
        this.#batches.set(name, batch);
        batch.clicks.push(click);
        if (startMs + WINDOW_MS <= highestMs - delayMs) batch.stragglers.add(click);
        highestMs = Math.max(highestMs, click.atMs);
      }
    }
  }

  get windows(): number {
    return this.#windows.size;
  }
  get late(): number {
    return this.#late.size;
  }
  /** The number of clicks that were counted or reported as late. */
  get clicks(): number {
    return [...this.#windows.values()].reduce((sum, { clicks }) => sum + clicks, this.late);
  }

  addWindow(report: WindowReport): void {
    this.#windows.set(report.position, report);
  }
  addLate(report: LateReport): void {
    this.#late.set(report.position, report);
  }

  /** Until the run is over, a late click or a window may not have been reported yet. */
  violations(isOver: boolean): readonly string[] {
    const found: string[] = [];
    const counted = new Map<string, number>();
    for (const { page, startMs, clicks } of this.#windows.values()) {
      const name = nameOf(page, startMs);
      if (counted.has(name)) found.push(`${name} has two results`);
      if (!this.#batches.has(name)) found.push(`${name} has a result but no clicks`);
      counted.set(name, clicks);
    }
    const lateIds = new Set([...this.#late.values()].map(({ id }) => id));
    if (lateIds.size < this.late) found.push("a click was reported as late twice");
    for (const [name, { clicks, stragglers }] of this.#batches) {
      const late = clicks.filter(({ id }) => lateIds.has(id));
      if (late.some((click) => !stragglers.has(click)))
        found.push(`${name} was closed too early for a click`);
      const most = clicks.length - late.length;
      const least = isOver ? most : clicks.length - stragglers.size;
      const count = counted.get(name) ?? (isOver ? 0 : most);
      if (count < least || count > most) found.push(`${name} has ${count} clicks, not ${most}`);
    }
    return found;
  }
}
