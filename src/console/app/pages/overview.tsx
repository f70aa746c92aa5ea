/**
 * The first page: what needs a person, and then the first objects of each kind.
 *
 * Invariants:
 * - I1 The page says that all is well only if it has checked everything without an error.
 * - I2 Each kind loads by itself, so that 5,000 locks do not delay the news of one queue.
 */
import { type ReactNode, useEffect, useState } from "react";
import { type Scan, scan } from "../client.ts";
import { label, plural, words } from "../format.ts";
import { type Live, useLive } from "../live.ts";
import type { AnyObject, Page } from "../messages.ts";
import { linkTo, useRoute } from "../route.ts";
import { useSession } from "../session.ts";
import { Icon } from "../ui/icon.tsx";
import { Card, Heading, Notice } from "../ui/layout.tsx";
import { ProblemNotice } from "../ui/loaded.tsx";
import { Sentence } from "../ui/time.tsx";
import { type Concern, useInnerTrouble } from "./inner-trouble.ts";
import { ObjectLine } from "./lists.tsx";
import { Sample } from "./samples.tsx";
import { concernsOf, useStatus } from "./store.tsx";
import { useWaits } from "./waits.tsx";

const SHOWN = 5;
const EVERY_MS = 5_000;
/** The server examines a bounded number of objects for each page. */
const TROUBLE = { wanted: 20, pages: 30 };

interface Survey {
  readonly first: Live<Page<AnyObject>>;
  /** Has no data until the check has ended. */
  readonly trouble: Live<Scan<AnyObject> | undefined>;
}

export function OverviewPage() {
  const { primitives } = useSession().about;
  const { namespace } = useRoute();
  const [surveys, setSurveys] = useState<Readonly<Record<string, Survey>>>({});
  const isEmpty = primitives.every(({ kind }) => surveys[kind]?.first.data?.items.length === 0);
  return (
    <>
      <Heading
        title="Overview"
        summary={namespace.length > 0 && `Namespace ${namespace.join(" / ")}`}
      />
      <Attention surveys={primitives.map(({ kind }) => [kind, surveys[kind]])} />
      {isEmpty && primitives[0] && (
        <Card title="Nothing is stored here yet">
          <div className="padded stack tight">
            <p className="muted">Run this, and a queue appears on this page:</p>
            <Sample primitive={primitives[0]} />
            <p className="muted">
              To look at a running shop, start <code>quorate serve --demo</code>.
            </p>
          </div>
        </Card>
      )}
      <div className="columns">
        {primitives.map(({ kind }) => (
          <Kind
            key={kind}
            kind={kind}
            onSurvey={(survey) => setSurveys((all) => ({ ...all, [kind]: survey }))}
          />
        ))}
      </div>
    </>
  );
}

function Kind({
  kind,
  onSurvey,
}: {
  readonly kind: string;
  readonly onSurvey: (survey: Survey) => void;
}) {
  const { client } = useSession();
  const list = (query: object, signal: AbortSignal) =>
    client.get<Page<AnyObject>>(`/${kind}`, { ...query }, signal);
  const first = useLive([], (signal) => list({ limit: SHOWN }, signal), { everyMs: EVERY_MS });
  const { items = [], next } = first.data ?? {};
  const hasMore = next !== undefined;
  const all = useLive(
    [hasMore],
    async (signal) =>
      hasMore ? await scan((after) => list({ trouble: true, after }, signal), TROUBLE) : undefined,
    { everyMs: EVERY_MS },
  );
  useEffect(() => {
    const seen = { items: items.filter(({ trouble }) => trouble !== undefined), isComplete: true };
    onSurvey({ first, trouble: hasMore ? all : { data: first.data && seen } });
  }, [first.data, first.problem, all.data, all.problem]);
  if (items.length === 0) return null;
  const more = <a href={linkTo({ page: kind })}>All {words(plural(kind))}</a>;
  return (
    <Card title={label(plural(kind))} icon={kind} aside={hasMore && more}>
      <ul className="lines">
        {items.map((object) => (
          <ObjectLine key={object.name} object={object} />
        ))}
      </ul>
    </Card>
  );
}

function Attention({
  surveys,
}: {
  readonly surveys: readonly (readonly [string, Survey | undefined])[];
}) {
  const [status, waits, inner] = [useStatus(), useWaits(EVERY_MS), useInnerTrouble()];
  const lines = [
    ...(status.data ? concernsOf(status.data) : []).map((text) =>
      line({ page: "store", title: "Store", text }),
    ),
    ...surveys
      .flatMap(([, survey]) => survey?.trouble.data?.items ?? [])
      .map(({ kind, name, trouble = "" }) =>
        line({ page: kind, name, title: name, text: trouble }),
      ),
    ...(waits.data?.deadlocks ?? []).map(({ summary }) =>
      line({ page: "waits", title: "Deadlock", text: summary }),
    ),
    ...(inner.data?.items ?? []).map(line),
  ];
  const lives = [
    status,
    waits,
    inner,
    ...surveys.flatMap(([, each]) => [each?.first, each?.trouble]),
  ];
  const problem = lives.find((live) => live?.problem !== undefined)?.problem;
  const kindsWhere = (isComplete: boolean | undefined): string =>
    surveys
      .filter(([, survey]) => survey?.trouble.data?.isComplete === isComplete)
      .map(([kind]) => words(plural(kind)))
      .join(", ");
  const [pending, partial] = [kindsWhere(undefined), kindsWhere(false)];
  const isChecking = lives.some((live) => live?.data === undefined);
  const note = isChecking
    ? `Checking${pending.split(",").length > 2 ? "" : ` ${pending}`}…`
    : partial !== ""
      ? `There are too many ${partial} to check them all.`
      : waits.data?.truncated
        ? "There are too many waits to check them all."
        : inner.data?.isComplete === false
          ? "Some namespaces were not fully checked. Open them under Namespace."
          : "";
  const lead =
    problem?.status === 403
      ? "You may not read all of this. If you have a namespace, enter it under Namespace."
      : "This page is incomplete or out of date.";
  return (
    <>
      {problem && <ProblemNotice lead={lead} problem={problem} />}
      {lines.length > 0 && (
        <Card
          className="urgent bad"
          icon="bad"
          title={`Needs attention (${lines.length})`}
          aside={note}
        >
          <ul className="lines">{lines}</ul>
        </Card>
      )}
      {lines.length === 0 && !problem && (
        <Notice tone={note === "" ? "good" : "idle"}>
          {note || <b>Nothing needs attention.</b>}
        </Notice>
      )}
    </>
  );
}

function line({ title, text, ...place }: Concern): ReactNode {
  const { page, name, namespace } = place;
  return (
    <li key={`${linkTo(place)} ${name ?? text}`}>
      <a className="line" href={linkTo(place)}>
        <span className="kind">{words(page)}</span> <b>{title}</b>{" "}
        <span className="text">
          <Sentence text={text} />
          {namespace && <div className="muted">in namespace {namespace.join(" / ")}</div>}
        </span>
        <Icon name="next" />
      </a>
    </li>
  );
}
