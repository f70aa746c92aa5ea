/** The stored counts of a queue, an outbox, a saga or a consumer group, and its present pace. */
import { type ReactNode, useState } from "react";
import type { Counts, PeriodStats } from "../../../mechanisms/kit/records/stats.ts";
import { formatCount, formatMs } from "../format.ts";
import { useLive } from "../live.ts";
import type { AnyObject, Wire } from "../messages.ts";
import { drainMsOf, type Pace, slownessOf } from "../ranking.ts";
import { type Subject, useMethods } from "../session.ts";
import { Chart, type Series } from "../ui/chart.tsx";
import { Card, Notice, Quiet } from "../ui/layout.tsx";
import { Loaded } from "../ui/loaded.tsx";
import { nowMs } from "../ui/time.tsx";

type Periods = readonly Wire<PeriodStats>[];

const SCALES = [
  { by: "minute", title: "6 hours", periodMs: 60_000, periods: 360 },
  { by: "hour", title: "7 days", periodMs: 3_600_000, periods: 168 },
] as const;
type Scale = (typeof SCALES)[number];
/** A chart begins just before its first count, but has at least this many periods. */
const PERIODS_MIN = 6;
const [BLUE, GREEN, RED, AMBER] = ["#5b7cf0", "#2ca56a", "#e5484d", "#d9922b"];

export function History(props: {
  readonly subject: Subject;
  readonly of: Pick<AnyObject, "activity" | "wait"> & { readonly group?: string };
  readonly backlog: number;
  /** What a person can do. It is shown while the object is slow. */
  readonly remedy: string;
  readonly children?: ReactNode;
}) {
  const { subject, of, backlog, remedy, children } = props;
  const call = useMethods(subject);
  const [scale, setScale] = useState<Scale>(SCALES[0]);
  const input = { by: scale.by, group: of.group };
  const live = useLive([input], (signal) => call<{ periods: Periods }>("stats", input, signal), {
    everyMs: 5_000,
  });
  const aside = (
    <div className="row small">
      {children}
      {SCALES.map((each) => (
        <button
          key={each.by}
          type="button"
          aria-pressed={each === scale}
          onClick={() => setScale(each)}
        >
          {each.title}
        </button>
      ))}
    </div>
  );
  const pace = describePace(of, backlog, live.data?.periods ?? []);
  const isSlow = slownessOf(of) > 0;
  return (
    <>
      {isSlow && (
        <Notice tone="warn">
          <b>{pace}</b>
          <p>{remedy}</p>
        </Notice>
      )}
      <Card title={`History by ${scale.by}`} aside={aside}>
        <Loaded live={live}>
          {({ periods }) =>
            periods.length === 0 ? (
              <Quiet>Nothing was counted in the last {scale.title}.</Quiet>
            ) : (
              <Charts periods={periods} scale={scale} />
            )
          }
        </Loaded>
        {!isSlow && pace && <footer>{pace}</footer>}
      </Card>
    </>
  );
}

function describePace({ activity, wait, pauses }: Pace, backlog: number, periods: Periods): string {
  const { addedPerMin = 0, endedPerMin = 0, etaMs } = activity ?? {};
  const handlerMs = valueOf(periods.slice(-2), "workedMs", "attempts");
  const drainMs = drainMsOf({ activity, wait, pauses }, backlog);
  const drains = `drains in ${formatMs(drainMs)}${etaMs ? "" : ", if nothing more is added"}`;
  const sentences = [
    activity &&
      `${formatCount(addedPerMin)} added and ${formatCount(endedPerMin)} ended per minute.`,
    activity && handlerMs !== undefined && `The handler takes ${formatMs(handlerMs)}.`,
    drainMs > 0 &&
      `The backlog of ${formatCount(backlog)} ${drainMs < Infinity ? drains : "makes no progress"}.`,
  ];
  return sentences.filter(Boolean).join(" ");
}

/** Returns the sum of a field, or with `per` its mean. */
function valueOf(periods: Periods, field: keyof Counts, per?: keyof Counts): number | undefined {
  const sum = (name: keyof Counts): number => periods.reduce((all, each) => all + each[name], 0);
  if (per === undefined) return sum(field);
  return sum(per) === 0 ? undefined : sum(field) / sum(per);
}

function Charts({ periods, scale }: { readonly periods: Periods; readonly scale: Scale }) {
  const { periodMs } = scale;
  const stored = new Map(periods.map((each) => [Date.parse(each.at), [each]]));
  const last = Math.floor(nowMs() / periodMs);
  const used = last - Math.min(...stored.keys()) / periodMs + 2;
  const length = Math.min(Math.max(PERIODS_MIN, used), scale.periods);
  const timesMs = Array.from({ length }, (_, at) => (last - length + 1 + at) * periodMs);
  const line = (colour: string, field: keyof Counts, per?: keyof Counts): Series => ({
    label: per ? "mean" : field,
    colour,
    values: timesMs.map((ms) => valueOf(stored.get(ms) ?? [], field, per)),
    overall: valueOf(periods, field, per),
  });
  const counts = [line(BLUE, "added"), line(GREEN, "done"), line(RED, "failed")];
  const durations = { timesMs, format: formatMs, least: 10 };
  return (
    <div className="charts">
      <Chart title="Counts" timesMs={timesMs} series={counts} format={formatCount} least={4} />
      <Chart title="Wait" series={[line(AMBER, "waitedMs", "started")]} {...durations} />
      <Chart title="Handler time" series={[line(BLUE, "workedMs", "attempts")]} {...durations} />
    </div>
  );
}
