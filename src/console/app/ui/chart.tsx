/** A small chart of values over time. Its caption has the latest values, or those at the pointer. */
import { useEffect, useRef, useState } from "react";
import uPlot from "uplot";

export interface Series {
  readonly label: string;
  /** Six hexadecimal digits after `#`. It must be visible on a light and on a dark page. */
  readonly colour: string;
  readonly values: readonly (number | null)[];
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
const SPAN_S_MIN = 30;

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
    plot.current?.setData([seconds, ...series.map(({ values }) => [...values])]);
  });
  return (
    <figure className="chart">
      <figcaption className="row">
        <b>{title}</b>
        {series.map(({ label, colour, values }) => {
          const value = values.at(pointed ?? -1);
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
  const clock = (s: number): string => new Date(s * 1_000).toLocaleTimeString("en-GB");
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [10, 8, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? undefined)] },
    scales: {
      x: { range: ({ data: [times] }) => spanOf(times[0] ?? 0, times[times.length - 1] ?? 0) },
      y: { range: (_, __, max) => [0, Math.max(least, max * 1.1)] },
    },
    axes: [
      { ...axis, size: 24, space: 90, grid: { show: false }, values: (_, at) => at.map(clock) },
      { ...axis, size: 50, space: 28, values: (_, at) => at.map((v) => (v ? format(v) : "0")) },
    ],
    series: [
      {},
      ...series.map(({ colour }) => ({
        stroke: colour,
        fill: `${colour}14`,
        width: 1.5,
        points: { show: false },
      })),
    ],
  };
}

function spanOf(first: number, last: number): [number, number] {
  return [Math.min(first, last - SPAN_S_MIN), last];
}
