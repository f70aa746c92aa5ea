/**
 * The first page: what needs a person, and then the busiest objects of each kind.
 *
 * Invariants:
 * - I1 The page says that all is well only if it has checked everything without an error.
 * - I2 Each kind loads by itself, so that 5,000 locks do not delay the news of one queue.
 * - I3 The kinds take turns in the list of trouble, so that 50 failing queues do not hide one lock.
 */
import { type ReactNode, use, useEffect, useState } from "react";
import type { Scan } from "../client.ts";
import { formatCount, label, plural, words } from "../format.ts";
import type { Live } from "../live.ts";
import type { AnyObject, Primitive } from "../messages.ts";
import { byRank, useRanked } from "../ranking.ts";
import { linkTo, useRoute } from "../route.ts";
import { KindsInUse, useSession } from "../session.ts";
import { Icon } from "../ui/icon.tsx";
import { Card, Heading, More, Notice } from "../ui/layout.tsx";
import { ProblemNotice } from "../ui/loaded.tsx";
import { Table } from "../ui/table.tsx";
import { Sentence } from "../ui/time.tsx";
import { type Concern, useInnerTrouble } from "./inner-trouble.ts";
import { columnsOf, hasStats, ObjectLine } from "./lists.tsx";
import { Sample } from "./samples.tsx";
import { concernsOf, useStatus } from "./store.tsx";
import { useWaits } from "./waits.tsx";

const SHOWN = 5;
const EVERY_MS = 5_000;
const CONCERNS_SHOWN = 8;
const CHECKED_MAX = 6_000;

type Survey = Live<Scan<AnyObject>>;

export function OverviewPage() {
  const { primitives } = useSession().about;
  const { namespace } = useRoute();
  const [surveys, setSurveys] = useState<Readonly<Record<string, Survey>>>({});
  const inUse = use(KindsInUse);
  // A user who may read only some kinds cannot ask which are in use.
  const used = primitives.filter(({ kind }) => inUse.data?.includes(kind) ?? inUse.problem);
  const isEmpty = inUse.data && used.every(({ kind }) => surveys[kind]?.data?.items.length === 0);
  return (
    <>
      <Heading
        title="Overview"
        summary={namespace.length > 0 && `Namespace ${namespace.join(" / ")}`}
      />
      <Attention surveys={used.map(({ kind }) => [kind, surveys[kind]])} />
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
        {used.map((primitive) => (
          <Kind
            key={primitive.kind}
            primitive={primitive}
            onSurvey={(survey) => setSurveys((all) => ({ ...all, [primitive.kind]: survey }))}
          />
        ))}
      </div>
    </>
  );
}

function Kind(props: {
  readonly primitive: Primitive;
  readonly onSurvey: (survey: Survey) => void;
}) {
  const { primitive, onSurvey } = props;
  const { kind } = primitive;
  const survey = useRanked(kind, CHECKED_MAX);
  useEffect(() => onSurvey(survey), [survey.data, survey.problem]);
  const { items = [], isComplete } = survey.data ?? {};
  if (items.length === 0) return null;
  // Many small troubles must not hide the busiest of the others.
  const well = items.filter((each) => !each.trouble && each.activity).slice(0, SHOWN - 2);
  const shown = [...new Set([...well, ...items])].slice(0, SHOWN).sort(byRank);
  const aside = items.length > SHOWN && (
    <a href={linkTo({ page: kind })}>
      All {isComplete && formatCount(items.length)} {words(plural(kind))}
    </a>
  );
  const card = { title: label(plural(kind)), icon: kind, aside };
  return hasStats(primitive) ? (
    <Card {...card} className="objects">
      <Table columns={columnsOf(primitive, false)} rows={shown} keyOf={({ name }) => name} />
    </Card>
  ) : (
    <Card {...card}>
      <ul className="lines">
        {shown.map((object) => (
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
  const [shown, setShown] = useState(CONCERNS_SHOWN);
  const lines = [
    ...(status.data ? concernsOf(status.data) : []).map((text) =>
      line({ page: "store", title: "Store", text }),
    ),
    ...(waits.data?.deadlocks ?? []).map(({ summary }) =>
      line({ page: "waits", title: "Deadlock", text: summary }),
    ),
    ...surveys
      .flatMap(([, survey]) => [
        ...(survey?.data?.items ?? []).filter(({ trouble }) => trouble).entries(),
      ])
      .sort(([turnOfA, a], [turnOfB, b]) => turnOfA - turnOfB || byRank(a, b))
      .map(([, { kind, name, trouble = "" }]) =>
        line({ page: kind, name, title: name, text: trouble }),
      ),
    ...(inner.data?.items ?? []).map(line),
  ];
  const lives = [status, waits, inner, use(KindsInUse), ...surveys.map(([, each]) => each)];
  const problem = lives.find((live) => live?.problem !== undefined)?.problem;
  const kindsWhere = (isComplete: boolean | undefined): string =>
    surveys
      .filter(([, survey]) => survey?.data?.isComplete === isComplete)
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
          <ul className="lines">{lines.slice(0, shown)}</ul>
          <More left={lines.length - shown} onClick={() => setShown(shown * 8)} />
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
