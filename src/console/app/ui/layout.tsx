/** The boxes that pages are made of. */
import { type ReactNode, useEffect } from "react";
import { words } from "../format.ts";
import { linkTo, type Place } from "../route.ts";
import { Icon } from "./icon.tsx";

/** What a state means to a person on call. Each tone is a CSS class and an icon. */
export type Tone = "bad" | "warn" | "good" | "busy" | "idle";

const TONES: readonly (readonly [Tone, RegExp])[] = [
  ["bad", /failed|stopped|^dead$|refused|attention|unreadable|doubt|unknown|stuck|failing|unowned/],
  [
    "warn",
    /compensat|unhealthy|retrying|redriven|delayed|paused|parked|blocked|cancelled|abort|moving|leaving|drained|other-count|suspect/,
  ],
  ["good", /done|succeeded|healthy|committed|confirmed|leader|serving|^owned|^active|^alive/],
  ["busy", /running|waiting|ready|held|loading|releasing/],
];

export function toneOf(state: string): Tone {
  return TONES.find(([, pattern]) => pattern.test(state))?.[0] ?? "idle";
}

export function Badge({ state }: { readonly state: string }) {
  return <span className={`badge ${toneOf(state)}`}>{words(state)}</span>;
}

export function Heading(props: {
  readonly title: string;
  readonly crumbs?: readonly (readonly [text: string, place: Place])[];
  readonly state?: string | undefined;
  readonly summary?: ReactNode;
  /** The buttons. */
  readonly children?: ReactNode;
}) {
  const { title, crumbs = [], state, summary, children } = props;
  useEffect(() => void (document.title = `${title} · Quorate`), [title]);
  return (
    <div className="heading">
      <div>
        <div className="crumbs">
          {crumbs.map(([text, place], at) => (
            <a key={at} href={linkTo(place)}>
              {text}
            </a>
          ))}
        </div>
        <div className="row">
          <h1>{title}</h1>
          {state !== undefined && <Badge state={state} />}
        </div>
        {summary && <p className="muted">{summary}</p>}
      </div>
      {children}
    </div>
  );
}

export function Card(props: {
  readonly title: ReactNode;
  readonly icon?: string;
  /** Shown at the end of the title's line. */
  readonly aside?: ReactNode;
  readonly className?: string;
  readonly children: ReactNode;
}) {
  const { title, icon, aside, className = "", children } = props;
  return (
    <section className={`card ${className}`}>
      <header>
        <h2>
          {icon !== undefined && <Icon name={icon} />}
          {title}
        </h2>
        {typeof aside === "string" ? <span className="muted">{aside}</span> : aside}
      </header>
      {children}
    </section>
  );
}

export function Notice({ tone, children }: { readonly tone: Tone; readonly children: ReactNode }) {
  return (
    <div className={`notice ${tone}`} role={tone === "bad" ? "alert" : undefined}>
      <Icon name={tone} />
      <div>{children}</div>
    </div>
  );
}

export function Quiet({ children }: { readonly children: ReactNode }) {
  return <p className="padded muted">{children}</p>;
}

/** The end of a list. It shows nothing if no item is left. */
export function More({
  left = 1,
  onClick,
}: {
  readonly left?: number;
  readonly onClick: () => void;
}) {
  if (left <= 0) return null;
  return (
    <footer className="small">
      <button type="button" onClick={onClick}>
        Show more
      </button>
    </footer>
  );
}

export interface Stat {
  readonly label: string;
  readonly value: string;
  readonly tone?: Tone | undefined;
  readonly place?: Place;
}

export function Stats({ stats }: { readonly stats: readonly Stat[] }) {
  return (
    <div className="stats">
      {stats.map(({ label, value, tone = "", place }, at) => {
        const Box = place === undefined ? "div" : "a";
        return (
          <Box key={at} className={`card stat ${tone}`} href={place && linkTo(place)}>
            <span>{label}</span> <b>{value}</b>
          </Box>
        );
      })}
    </div>
  );
}
