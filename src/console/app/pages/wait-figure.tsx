/** Draws waits: the processes on a ring, with an arrow from each waiter to its holder. */
import type { WaitEdge } from "../../../mechanisms/selection/contention/wait-graph.ts";

type Point = readonly [x: number, y: number];

const BOX = { width: 200, height: 44 };
const RADIUS_X = 230;
const BEND = 56;
const LABEL_MAX = 26;

/** The table beside the figure has the same facts, so phones and screen readers skip it. */
export function WaitFigure({ edges }: { readonly edges: readonly WaitEdge[] }) {
  const between = edges.filter(({ waiter, holder }) => waiter !== holder);
  const processes = inOrderOfWaiting(between);
  if (processes.length === 0) return null;
  const radiusY = processes.length === 2 ? 0 : 26 * processes.length;
  const placeOf = (who: string): Point => {
    const angle = (2 * Math.PI * processes.indexOf(who)) / processes.length;
    return [-RADIUS_X * Math.cos(angle), -radiusY * Math.sin(angle)];
  };
  const [width, height] = [2 * RADIUS_X + BOX.width + 32, 2 * radiusY + 130];
  return (
    <svg
      className="graph wide-only"
      viewBox={`${-width / 2} ${-height / 2} ${width} ${height}`}
      style={{ maxWidth: width }}
      aria-hidden="true"
    >
      {between.map((edge, at) => (
        <Arrow key={at} edge={edge} from={placeOf(edge.waiter)} to={placeOf(edge.holder)} />
      ))}
      {processes.map((who) => {
        const isStuck = between.some(({ waiter, deadlocked }) => deadlocked && waiter === who);
        const [name = "", detail] = who.split(/ (?=\()/);
        return (
          <g
            key={who}
            className={isStuck ? "bad" : "idle"}
            transform={`translate(${placeOf(who).join()})`}
          >
            <title>{who}</title>
            <rect x={-BOX.width / 2} y={-BOX.height / 2} {...BOX} rx={8} />
            <text y={detail === undefined ? 0 : -8}>{shorten(name)}</text>
            <text y={10} className="detail">
              {shorten(detail ?? "")}
            </text>
          </g>
        );
      })}
    </svg>
  );
}

/** Follows the arrows, so that a cycle goes around the ring without crossing itself. */
function inOrderOfWaiting(edges: readonly WaitEdge[]): readonly string[] {
  const seen = new Set<string>();
  const visit = (who: string): void => {
    if (seen.has(who)) return;
    seen.add(who);
    for (const { waiter, holder } of edges) if (waiter === who) visit(holder);
  };
  for (const { waiter } of edges) visit(waiter);
  return [...seen];
}

/** The arrow bends to its left, so that two opposite arrows stay apart. */
function Arrow({
  edge,
  from,
  to,
}: {
  readonly edge: WaitEdge;
  readonly from: Point;
  readonly to: Point;
}) {
  const [dx, dy] = [to[0] - from[0], to[1] - from[1]];
  const bend = BEND / Math.hypot(dx, dy);
  const control: Point = [from[0] + dx / 2 + dy * bend, from[1] + dy / 2 - dx * bend];
  const [start, end] = [borderOf(from, control), borderOf(to, control)];
  const degrees = (Math.atan2(end[1] - control[1], end[0] - control[0]) * 180) / Math.PI;
  const middle = (axis: 0 | 1): number => (start[axis] + 2 * control[axis] + end[axis]) / 4;
  return (
    <g className={edge.deadlocked ? "bad" : "idle"}>
      <path d={`M${start.join()}Q${control.join()} ${end.join()}`} />
      <path d="M-9-5 0 0-9 5" transform={`translate(${end.join()}) rotate(${degrees})`} />
      <text className="note" x={middle(0)} y={middle(1)}>
        waits for {shorten(edge.name)}
      </text>
    </g>
  );
}

/** Returns the point just outside a box, on the line from its centre to `towards`. */
function borderOf([x, y]: Point, towards: Point): Point {
  const [dx, dy] = [towards[0] - x, towards[1] - y];
  const share = Math.min((BOX.width / 2 + 4) / Math.abs(dx), (BOX.height / 2 + 4) / Math.abs(dy));
  return [x + dx * share, y + dy * share];
}

function shorten(text: string): string {
  return text.length > LABEL_MAX ? `${text.slice(0, LABEL_MAX - 1)}…` : text;
}
