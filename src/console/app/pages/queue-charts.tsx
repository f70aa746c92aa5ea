/** Charts of a queue. The store keeps no history, so they show what this tab has seen. */
import { useMemo } from "react";
import type { QueueExplanation } from "../../../mechanisms/assignment/queue/explain.ts";
import { formatCount, formatMs } from "../format.ts";
import type { Wire } from "../messages.ts";
import { useRoute } from "../route.ts";
import { Chart } from "../ui/chart.tsx";
import { nowMs } from "../ui/time.tsx";

type Queue = Wire<QueueExplanation>;

interface Sample {
  readonly atMs: number;
  /** Jobs that have not started or will start again. */
  readonly waiting: number;
  readonly running: number;
  readonly failed: number;
  readonly added: number;
  readonly oldestMs: number;
}

const KEEP_MS = 900_000;
/** A rate is the mean over at least this time. */
const RATE_MS = 5_000;
const [BLUE, GREEN, RED, AMBER] = ["#5b7cf0", "#2ca56a", "#e5484d", "#d9922b"];

/** The samples of the latest queue. They outlive the page, so a look at one job loses none. */
let recorded: { readonly key: string; readonly samples: readonly Sample[] } | undefined;

export function oldestMsOf({ oldest }: Queue): number {
  return oldest === undefined ? 0 : Math.max(0, nowMs() - Date.parse(oldest.addedAt));
}

function record(key: string, queue: Queue): readonly Sample[] {
  const { ready, delayed, parked, blocked, running, failed, added } = queue;
  const [atMs, waiting] = [nowMs(), ready + delayed + parked + blocked];
  const earlier = recorded?.key === key ? recorded.samples : [];
  const kept = earlier.filter((each) => each.atMs < atMs && each.atMs > atMs - KEEP_MS);
  const sample = { atMs, waiting, running, failed, added, oldestMs: oldestMsOf(queue) };
  recorded = { key, samples: [...kept, sample] };
  return recorded.samples;
}

export function QueueCharts({ queue }: { readonly queue: Queue }) {
  const key = JSON.stringify([useRoute().namespace, queue.kind, queue.name]);
  const samples = useMemo(() => record(key, queue), [key, queue]);
  const timesMs = samples.map(({ atMs }) => atMs);
  const level = (label: string, colour: string, field: keyof Sample) => {
    return { label, colour, values: samples.map((sample) => sample[field]) };
  };
  const rate = (label: string, colour: string, total: (sample: Sample) => number) => {
    let from = 0;
    const values = samples.map((now) => {
      while ((samples[from + 1]?.atMs ?? Infinity) <= now.atMs - RATE_MS) from++;
      const then = samples[from] ?? now;
      const seconds = (now.atMs - then.atMs) / 1_000;
      return seconds < 1 ? null : Math.max(0, total(now) - total(then)) / seconds;
    });
    return { label, colour, values };
  };
  const depth = [
    level("waiting", BLUE, "waiting"),
    level("running", GREEN, "running"),
    level("failed", RED, "failed"),
  ];
  const rates = [
    rate("added", BLUE, ({ added }) => added),
    rate(
      "ended",
      GREEN,
      ({ added, waiting, running, failed }) => added - waiting - running - failed,
    ),
    rate("failed", RED, ({ failed }) => failed),
  ];
  return (
    <section className="card charts" aria-label="Charts since this page was opened">
      <Chart title="Depth" timesMs={timesMs} series={depth} format={formatCount} least={4} />
      <Chart
        title="Age"
        timesMs={timesMs}
        series={[level("oldest", AMBER, "oldestMs")]}
        format={formatMs}
        least={4_000}
      />
      <Chart title="Rate/s" timesMs={timesMs} series={rates} format={formatCount} least={2} />
    </section>
  );
}
