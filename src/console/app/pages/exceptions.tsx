/** The pauses that snoozes have begun in a queue or a saga, and the tenants with limits of their own. */
import type { ExceptionsInfo } from "../../../mechanisms/assignment/queue/pause-views.ts";
import { ActionButton } from "../actions/buttons.tsx";
import type { Wire } from "../messages.ts";
import { linkTo } from "../route.ts";
import type { Subject } from "../session.ts";
import { Card } from "../ui/layout.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";

type Exceptions = Wire<ExceptionsInfo>;
type Pause = NonNullable<Exceptions["pauses"]>[number];
type Override = NonNullable<Exceptions["tenantOverrides"]>[number];

export function Exceptions({
  subject,
  of,
}: {
  readonly subject: Subject;
  readonly of: Exceptions;
}) {
  const { pauses, tenantOverrides } = of;
  return (
    <>
      {pauses && (
        <Card title="Paused by snoozes">
          <Table
            columns={pauseColumns(subject)}
            rows={pauses}
            keyOf={(pause) => scopeText(subject, pause)}
          />
        </Card>
      )}
      {tenantOverrides && (
        <Card title="Tenants with their own limits">
          <Table
            columns={overrideColumns(subject)}
            rows={tenantOverrides}
            keyOf={({ tenant }) => tenant}
          />
        </Card>
      )}
    </>
  );
}

function scopeText({ primitive }: Subject, { tenant, key }: Pause): string {
  if (tenant !== undefined) return `Tenant ${tenant}`;
  return key === undefined ? `The whole ${primitive.kind}` : `Key ${key}`;
}

function pauseColumns(subject: Subject): readonly Column<Pause>[] {
  const page = { page: subject.primitive.kind, name: subject.name };
  const resume = ({ tenant, key }: Pause) => {
    const given = subject.primitive.kind === "saga" ? { tenant } : { tenant, key };
    return <ActionButton subject={subject} method="resume" given={given} />;
  };
  return [
    { label: "Paused", cell: (pause) => scopeText(subject, pause) },
    { label: "Ends", fits: true, cell: ({ until }) => <Time at={until} isDue /> },
    {
      label: "By",
      cell: ({ id, by }) => (
        <span>
          <a href={linkTo({ ...page, id })}>{id}</a> on {by}
        </span>
      ),
    },
    { label: "Reason", cell: ({ reason }) => <span className="clamp">{reason}</span> },
    { label: "Actions", isPlain: true, fits: true, cell: resume },
  ];
}

function overrideColumns(subject: Subject): readonly Column<Override>[] {
  const clear = ({ tenant }: Override) => (
    <ActionButton
      subject={subject}
      method="clearOverride"
      title="Clear"
      given={{ tenant }}
      affects="1 tenant"
    />
  );
  return [
    { label: "Tenant", cell: ({ tenant }) => tenant },
    { label: "Concurrency", cell: ({ concurrency }) => concurrency },
    { label: "Rate", cell: ({ rate }) => rate },
    { label: "Actions", isPlain: true, fits: true, cell: clear },
  ];
}
