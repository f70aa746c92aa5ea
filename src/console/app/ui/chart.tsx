/** Small charts of values over time. A caption has the overall values, or those at the pointer. */
import { useEffect, useRef, useState } from "react";
import uPlot from "uplot";

export interface Series {
  readonly label: string;
  /** Six hexadecimal digits after `#`. It must be visible on a light and on a dark page. */
  readonly colour: string;
  readonly values: readonly (number | undefined)[];
  readonly overall: number | undefined;
}

interface Props {
  readonly title: string;
  readonly timesMs: readonly number[];
  readonly series: readonly Series[];
  readonly format: (value: number) => string;
  /** The smallest upper end of the vertical axis. */
  readonly least: number;
}

const HEIGHT = 124;
const TICKS_S = [1, 2, 5, 15, 30, 60, 120, 360, 720, 1_440, 2_880, 5_760].map((min) => min * 60);

export function Sparkline({ values }: { readonly values: readonly number[] }) {
  const most = Math.max(1, ...values);
  const bars = values.map((value, at) => `M${3 * at + 1} 18v${-Math.ceil((18 * value) / most)}`);
  return (
    <svg className="sparkline" width={3 * values.length} height={19} aria-hidden="true">
      <path d={bars.join("")} />
    </svg>
  );
}

export function Chart(props: Props) {
  const { title, timesMs, series, format } = props;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const [pointed, setPointed] = useState<number>();
  useEffect(() => {
    const element = box.current;
    if (element === null) return undefined;
    const made = new uPlot(optionsOf(props, element, setPointed), [[]], element);
    const sizes = new ResizeObserver(() =>
      made.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    sizes.observe(element);
    plot.current = made;
    return () => {
      sizes.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => {
    const seconds = timesMs.map((ms) => ms / 1_000);
    plot.current?.setData([
      seconds,
      ...series.map(({ values }) => values.map((value) => value ?? null)),
    ]);
  });
  return (
    <figure className="chart">
      <figcaption className="row">
        <b>{pointed === undefined ? title : clock((timesMs[pointed] ?? 0) / 1_000)}</b>
        {series.map(({ label, colour, values, overall }) => {
          const value = pointed === undefined ? overall : values[pointed];
          return (
            <span key={label}>
              <i style={{ background: colour }} />
              {label} {typeof value === "number" ? format(value) : "–"}
            </span>
          );
        })}
      </figcaption>
      <div ref={box} aria-hidden="true" />
    </figure>
  );
}

function optionsOf(
  { series, format, least }: Props,
  element: HTMLElement,
  onPoint: (index: number | undefined) => void,
): uPlot.Options {
  const axis = {
    stroke: () => getComputedStyle(element).color,
    font: `11px ${getComputedStyle(element).fontFamily}`,
    ticks: { show: false },
    grid: { stroke: "#8884", width: 1 },
  };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [10, 18, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? undefined)] },
    scales: {
      y: { range: (_, __, max) => [0, Math.max(least, max * 1.1)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 70,
        incrs: TICKS_S,
        grid: { show: false },
        values: (_, at) => at.map(clock),
      },
      { ...axis, size: 56, space: 28, values: (_, at) => at.map((v) => (v ? format(v) : "0")) },
    ],
    series: [
      {},
      ...series.map(({ colour }) => ({
        stroke: colour,
        fill: `${colour}14`,
        width: 1.5,
        // A value between two gaps has no line.
        points: { show: true, size: 2, width: 0, fill: colour },
      })),
    ],
  };
}

/** Such as `14:05`, or `Tue 14:05` on another day. */
function clock(s: number): string {
  const date = new Date(s * 1_000);
  const weekday = date.toDateString() === new Date().toDateString() ? undefined : "short";
  return date.toLocaleString("en-GB", { weekday, hour: "2-digit", minute: "2-digit" });
}
