/**
 * Draws a run as a space-time diagram in SVG: one line per node, time going down. Each event has
 * its own row, so labels never overlap. The time axis is therefore not to scale.
 * Source: Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System" (1978),
 * figure 1.
 */
import { arrowGroup, escape, GREY, Legend, RED, text, widthOf, wrap } from "./svg-marks.ts";
import {
  conditionsOf,
  lineAfter,
  requireRun,
  titleOf,
  verdictOf,
  type Line,
  type Run,
  type RunEvent,
} from "./trace.ts";

const TOP = 100;
const ROW = 21;
const HOW_TO_READ =
  "Time goes down, not to scale. A message is named at its arrowhead, and curves only to avoid another event. Messages of a node to itself are not drawn.";
const LABEL_PREFIXES: Partial<Record<RunEvent["kind"], string>> = {
  lost: "lost: ",
  late: "later: ",
  lie: "LIE: ",
};

/** Returns the x coordinate of a node's line. */
type Columns = (node: number) => number;

/**
 * Returns the space-time diagram as an SVG document. The document needs no script, font or other
 * file. `caption` says what happened, and is shown below the verdict.
 */
export function toSvg(
  run: Run,
  { caption = "" }: { readonly caption?: string | undefined } = {},
): string {
  const { names, events } = requireRun(run);
  const room = (node: number): number =>
    events.reduce(
      (most, each) =>
        each.node === node
          ? Math.max(
              most,
              widthOf((LABEL_PREFIXES[each.kind] ?? "") + each.text) /
                (each.cause === undefined ? 2 : 1),
            )
          : most,
      40,
    );
  const left = 66 + Math.round(room(1));
  const gap = names.length > 3 ? 190 : 220;
  const x: Columns = (node) => left + (node - 1) * gap;
  const width = Math.max(660, x(names.length) + Math.round(room(names.length)) + 24);
  const bottom = y(events.length);
  const verdict = verdictOf(run).flatMap((line) => wrap(line, width - 48));
  const legend = new Legend();
  const marks = [
    ...names.map((_, at) => lifeline(events, at + 1, x, legend)),
    ...arrows(events, x, legend),
    ...boxes(run, x, width, legend),
  ];
  const captionLines = wrap(String(caption), width - 24);
  const captionTop = bottom + 44 + verdict.length * 18;
  const legendTop = captionTop + captionLines.length * 16 + (captionLines.length > 0 ? 8 : 0);
  const entries = legend.draw(legendTop, width);
  const help = wrap(HOW_TO_READ, width - 24);
  const height = entries.bottom + 4 + help.length * 16;
  const [ink, paper] = run.violation === undefined ? ["#166534", "#dcfce7"] : [RED, "#fee2e2"];
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="Menlo,Consolas,monospace" font-size="12">`,
    `<title>${escape(titleOf(run))}</title>`,
    "<style>.m,.b{text-anchor:middle}.e{text-anchor:end}.b{font-weight:bold}</style>",
    `<rect width="${width}" height="${height}" fill="#fff"/>`,
    text(12, 24, titleOf(run), ' font-size="16" font-weight="bold"'),
    ...wrap(conditionsOf(run), width - 24).map((line, at) =>
      text(12, 42 + at * 14, line, ` fill="${GREY}"`),
    ),
    ...names.map((name, at) => text(x(at + 1), TOP - 24, name, ' class="b" font-size="14"')),
    `<g class="e" fill="${GREY}">${text(42, TOP - 24, run.seed === undefined ? "step" : "ms")}`,
    events
      .map(({ at }, row) => (at === events[row - 1]?.at ? "" : text(42, y(row) + 4, `${at}`)))
      .join(""),
    "</g>",
    '<g class="events">',
    ...marks,
    "</g>",
    `<rect x="12" y="${bottom + 8}" width="${width - 24}" height="${verdict.length * 18 + 14}" rx="5" fill="${paper}" stroke="${ink}"/>`,
    ...verdict.map((line, at) =>
      text(24, bottom + 28 + at * 18, line, ` fill="${ink}" font-weight="bold"`),
    ),
    ...captionLines.map((line, at) => text(12, captionTop + at * 16, line)),
    entries.svg,
    ...help.map((line, at) => text(12, entries.bottom + 4 + at * 16, line, ` fill="${GREY}"`)),
    "</svg>\n",
  ].join("\n");
}

function lifeline(events: readonly RunEvent[], node: number, x: Columns, legend: Legend): string {
  let line: Line = "running";
  let from = TOP - 18;
  let drawn = "";
  const segment = (to: number): string =>
    `<path d="M${x(node)} ${from}V${to}" ${legend.line(line)}/>`;
  for (const [row, event] of events.entries()) {
    if (event.node !== node || lineAfter(line, event) === line) continue;
    drawn += segment(y(row));
    line = lineAfter(line, event);
    from = y(row);
  }
  return drawn + segment(y(events.length));
}

/** Returns the SVG elements of the arrows. The labels come last, so they are drawn on top. */
function arrows(events: readonly RunEvent[], x: Columns, legend: Legend): readonly string[] {
  const groups = new Map<string, string>();
  const labels: string[] = [];
  let backing = "";
  for (const [row, event] of events.entries()) {
    const { kind, node, cause = -1, text: label } = event;
    const sent = events[cause];
    if (sent === undefined) continue;
    const { color, dashes } = legend.arrow(event);
    const side = Math.sign(node - sent.node);
    const end = x(node) - side * (kind === "lost" ? 18 : 2);
    groups.set(
      color,
      `${groups.get(color) ?? ""}<path d="M${x(sent.node)} ${y(cause)}${bend(events, cause, row, x)} ${end} ${y(row)}"${dashes}/>`,
    );
    const shown = (LABEL_PREFIXES[kind] ?? "") + label;
    const start = x(node) + side * 9;
    backing += `M${start} ${y(row)}h${side * widthOf(shown)}`;
    labels.push(text(start, y(row) + 4, shown, ` fill="${color}"${side < 0 ? ' class="e"' : ""}`));
  }
  const paths = [...groups].map(
    ([color, drawn]) =>
      `<marker id="${color.slice(1)}" markerWidth="8" markerHeight="6" refX="7" refY="3" orient="auto"><path d="M0 0 8 3 0 6" fill="${color}"/></marker>` +
      arrowGroup(color, drawn),
  );
  return [
    ...paths,
    `<path d="${backing}" stroke="#fff" stroke-width="14" opacity=".85"/>`,
    ...labels,
  ];
}

/**
 * Curves a message's arrow if a straight line would cross an event of a third node. Otherwise the
 * arrow would appear to end at that event.
 */
function bend(events: readonly RunEvent[], first: number, last: number, x: Columns): string {
  const [from = 0, to = 0] = [events[first]?.node, events[last]?.node];
  for (let node = Math.min(from, to) + 1; node < Math.max(from, to); node++) {
    const row = first + ((last - first) * (node - from)) / (to - from);
    if (events[row]?.node === node)
      return `Q${(x(from) + x(to)) / 2} ${y((first + last) / 2) + 13 * Math.min(4, Math.abs(to - from))}`;
  }
  return "";
}

function boxes(
  { events, violation }: Run,
  x: Columns,
  width: number,
  legend: Legend,
): readonly string[] {
  const fatal = violation === undefined ? -1 : events.findLastIndex(({ kind }) => kind !== "late");
  return events.flatMap(({ kind, node, cause, text: label }, row) => {
    if (cause !== undefined) return [];
    const middle = kind === "network" ? Math.round(width / 2) : x(node);
    const half = kind === "network" ? middle - 50 : Math.round(widthOf(label) / 2) + 6;
    const style = legend.box(row === fatal ? "violation" : kind);
    const box = `<rect x="${middle - half}" y="${y(row) - 9}" width="${half * 2}" height="18" ${style}/>`;
    return (
      box +
      text(
        middle,
        y(row) + 4,
        label,
        ` class="${kind === "input" ? "m" : "b"}"${row === fatal ? ' fill="#fff"' : ""}`,
      )
    );
  });
}

/** Returns the y coordinate of the event with the index `row`. */
export function y(row: number): number {
  return TOP + row * ROW;
}
