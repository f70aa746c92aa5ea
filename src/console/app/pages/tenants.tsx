/** The tenants of a queue or a saga: the largest, the paused, and the one that the list shows. */
import type { QueueExplanation } from "../../../mechanisms/assignment/queue/explain.ts";
import { ActionButton } from "../actions/buttons.tsx";
import { formatCount, label } from "../format.ts";
import { linkTo, useRoute } from "../route.ts";
import type { Subject } from "../session.ts";
import { Badge, Card } from "../ui/layout.tsx";
import { type Column, Table } from "../ui/table.tsx";

/** Says what a person can do about a backlog of jobs or steps. */
export function backlogRemedy(
  of: Pick<QueueExplanation, "tenants" | "workers" | "trouble"> & { readonly paused?: boolean },
): string {
  if (of.paused) return "Resume it.";
  if (of.workers === 0) return "Start its workers.";
  if (of.trouble?.includes(" for the lock "))
    return "Find out why the lock's holder has not ended.";
  if (of.trouble?.includes(" for the rate of key "))
    return "Raise slowMs, or perKey.rate for new jobs.";
  if (/ after \d+ snooze| has paused /.test(of.trouble ?? ""))
    return "Its handlers keep snoozing. Check the service that they wait for, or raise slowMs.";
  if (of.trouble?.includes(" for the limits of step "))
    return "Raise the rate or the concurrency of that step, or raise slowMs.";
  const [largest] = of.tenants ?? [];
  const remedy = "Add workers, or raise their concurrency. If the policy limits them, override it.";
  return largest
    ? `${remedy} Tenant ${largest.tenant} has the most work: you can pause it, or cancel its work.`
    : remedy;
}

export function Tenants(props: {
  readonly subject: Subject;
  readonly of: Pick<QueueExplanation, "tenants" | "pausedTenants">;
}) {
  const [{ subject }, { tenants = [], pausedTenants = [] }] = [props, props.of];
  const { page, name, tenant: chosen } = useRoute();
  const counts = new Map(tenants.map((each) => [each.tenant, each]));
  const rows = [...new Set([...counts.keys(), ...pausedTenants, ...(chosen ? [chosen] : [])])];
  if (rows.length === 0) return null;
  const columns: readonly Column<string>[] = [
    {
      label: "Tenant",
      cell: (tenant) => (
        <span>
          <a href={linkTo({ page, name, tenant, state: "all" })}>{tenant}</a>{" "}
          {pausedTenants.includes(tenant) && <Badge state="paused" />}
        </span>
      ),
    },
    ...(["waiting", "running"] as const).map((state) => ({
      label: label(state),
      cell: (tenant: string) => counts.has(tenant) && formatCount(counts.get(tenant)?.[state] ?? 0),
    })),
    {
      label: "Actions",
      isPlain: true,
      fits: true,
      cell: (tenant) => (
        <ActionButton
          subject={subject}
          method={pausedTenants.includes(tenant) ? "resume" : "pause"}
          given={{ tenant, key: undefined }}
        />
      ),
    },
  ];
  return (
    <Card title="Largest tenants">
      <Table columns={columns} rows={rows} keyOf={String} />
    </Card>
  );
}
