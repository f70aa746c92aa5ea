/** Draws a run for a terminal: one column per node, one row per event, time going down. */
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

const LINES: Readonly<Record<Line, string>> = {
  running: "│",
  holding: "┃",
  paused: "┊",
  crashed: " ",
};
const MARKS: Partial<Record<RunEvent["kind"], string>> = {
  note: "■",
  crash: "✕",
  lost: "✕",
  late: "?",
};
const LABEL_SUFFIXES: Partial<Record<RunEvent["kind"], string>> = {
  lost: ", LOST",
  late: ", still on its way",
  lie: ", A LIE",
};
/** The marks of each entry, and their meaning. A diagram lists the entries that it uses. */
const LEGEND = [
  ["│", "a running node; time goes down"],
  ["┃", "the node believes that it leads or holds a lock"],
  ["┊", "the node is paused"],
  ["○", "a command, timer, random choice, pause, resumption or restart"],
  ["■", "what the node did or concluded"],
  ["◀─▶", "a message, in the row where it arrives"],
  ["╌", "a message that did not arrive"],
  ["✕", "a lost message, or a crash; a crashed node has no line"],
  ["?", "the message was still on its way at the end"],
  ["~", "an event of the whole network"],
] as const;

/**
 * Returns the space-time diagram as text. Each message appears in the row where it arrives. `color`
 * prints a violation in red.
 */
export function toText(run: Run, options: { readonly color?: boolean | undefined } = {}): string {
  const { names, events } = requireRun(run);
  const gap = Math.max(names.length > 7 ? 3 : 5, ...names.map((name) => name.length)) + 1;
  const lines = names.map((): Line => "running");
  const drawn = new Set<string>();
  const rows = events.map((event) => {
    const { kind, node, text, at } = event;
    if (node > 0) lines[node - 1] = lineAfter(lines[node - 1], event);
    const cells = lines
      .map((line) => LINES[line])
      .join((kind === "network" ? "~" : " ").repeat(gap - 1))
      .split("");
    const sent = events[event.cause ?? -1];
    const to = (node - 1) * gap;
    let description = text;
    if (sent !== undefined) {
      const from = (sent.node - 1) * gap;
      cells.fill(MARKS[kind] === undefined ? "─" : "╌", Math.min(from, to) + 1, Math.max(from, to));
      cells[to + Math.sign(from - to)] = MARKS[kind] ?? (from < to ? "▶" : "◀");
      description = `${names[sent.node - 1]} → ${names[node - 1]}  ${text}  (sent at ${sent.at}${LABEL_SUFFIXES[kind] ?? ""})`;
    } else if (node > 0) {
      cells[to] = MARKS[kind] ?? "○";
      description = `${names[node - 1]} ${text}`;
    }
    for (const cell of cells) drawn.add(cell);
    return `${String(at).padStart(5)}  ${cells.join("")}   ${description}`;
  });
  const heading = `${run.seed === undefined ? " step" : "   ms"}  ${names.map((name) => name.padEnd(gap)).join("")}`;
  const verdict = verdictOf(run).join("\n");
  const isRed = options.color === true && run.violation !== undefined;
  return [
    `${titleOf(run)} (${conditionsOf(run)})`,
    "",
    heading.trimEnd(),
    ...rows,
    "",
    ...LEGEND.filter(([marks]) => marks.split("").some((mark) => drawn.has(mark))).map(
      ([marks, meaning]) => `${marks.padStart(5)}  ${meaning}`,
    ),
    "",
    isRed ? `\x1b[31m${verdict}\x1b[0m` : verdict,
  ].join("\n");
}
