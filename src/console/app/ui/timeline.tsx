/** Shows what happened in order: as a list with marks, and as bars on a common time axis. */
import { Fragment, type ReactNode } from "react";
import type { AttemptInfo } from "../../../mechanisms/kit/worker/attempt-history.ts";
import { formatMs, msBetween } from "../format.ts";
import type { Wire } from "../messages.ts";
import { Icon } from "./icon.tsx";
import type { Tone } from "./layout.tsx";
import { localTime, Time } from "./time.tsx";
import { Code } from "./value.tsx";

export function Entry(props: {
  readonly tone: Tone;
  readonly icon?: string | undefined;
  readonly title: ReactNode;
  readonly aside?: ReactNode;
  readonly children?: ReactNode;
}) {
  const { tone, icon = tone === "bad" ? "cross" : tone, title, aside, children } = props;
  return (
    <li className={tone}>
      <span className="mark">
        <Icon name={icon} />
      </span>
      <div className="stack">
        <div className="row title">
          {title}
          <span className="muted">{aside}</span>
        </div>
        {children}
      </div>
    </li>
  );
}

/** One entry for each attempt, newest first. The stack of the newest is open. */
export function Attempts({ history }: { readonly history: readonly Wire<AttemptInfo>[] }) {
  return history.toReversed().map(({ attempt, by, startedAt, endedAt, error, stack }, at) => (
    <Entry
      key={`${startedAt} ${attempt}`}
      tone={error === undefined ? "good" : "bad"}
      title={<b>{`Attempt ${attempt} ${error === undefined ? "succeeded" : "failed"}`}</b>}
      aside={
        <>
          {by} · took {formatMs(msBetween(startedAt, endedAt))} · <Time at={endedAt} />
        </>
      }
    >
      <Failure error={error} stack={stack} isOpen={at === 0} />
    </Entry>
  ));
}

export function Failure(props: {
  readonly error: string | undefined;
  readonly stack: string | undefined;
  readonly isOpen?: boolean;
}) {
  const { error, stack, isOpen = false } = props;
  return (
    <>
      {error !== undefined && <p className="error">{error}</p>}
      {stack !== undefined && (
        <details open={isOpen}>
          <summary>Stack</summary>
          <Code text={stack} />
        </details>
      )}
    </>
  );
}

export interface Span {
  readonly row: string;
  readonly tone: Tone;
  readonly startedAt: string;
  readonly endedAt: string;
  readonly note: string;
}

export function Spans({ from, spans }: { readonly from: string; readonly spans: readonly Span[] }) {
  const totalMs = Math.max(1, ...spans.map(({ endedAt }) => msBetween(from, endedAt)));
  const share = (ms: number): string => `${(99 * ms) / totalMs}%`;
  return (
    <div className="spans padded">
      {[...new Set(spans.map(({ row }) => row))].map((row) => (
        <Fragment key={row}>
          <span>{row}</span>
          <div className="track">
            {spans
              .filter((span) => span.row === row)
              .map(({ tone, startedAt, endedAt, note }, at) => (
                <i
                  key={at}
                  className={tone}
                  title={`${formatMs(msBetween(startedAt, endedAt))}: ${note}`}
                  style={{
                    left: share(msBetween(from, startedAt)),
                    width: share(msBetween(startedAt, endedAt)),
                  }}
                />
              ))}
          </div>
        </Fragment>
      ))}
      <span />
      <div className="axis">
        <span>{localTime(from)}</span>
        <span>+{formatMs(totalMs)}</span>
      </div>
    </div>
  );
}
