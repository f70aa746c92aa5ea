/** The tables of `quorate topic NAME explain`: the groups, and the events at which they wait. */
import type { Rows } from "../../../kit/methods/descriptor.ts";
import type { GroupLag, GroupsExplanation } from "./lag.ts";

const OWNERS_SHOWN = 2;

export function groupTables({ groups }: GroupsExplanation): readonly Rows[] {
  return [groups.map(groupRow), groups.flatMap(failingRows)];
}

function groupRow({ group, lag, missed, deadLetters, partitions }: GroupLag): Rows[number] {
  const owners = [...new Set(partitions.flatMap(({ owner }) => owner ?? []))];
  const others = owners.length > OWNERS_SHOWN ? ` and ${owners.length - OWNERS_SHOWN} more` : "";
  return {
    group,
    lag,
    missed: missed || undefined,
    "dead letters": deadLetters || undefined,
    owners: owners.slice(0, OWNERS_SHOWN).join(", ") + others || "none",
  };
}

/** The first three columns are the operands of `retry` and `skip`. */
function failingRows({ group, partitions }: GroupLag): Rows {
  return partitions.flatMap(({ partition, failing }) => {
    if (failing === undefined) return [];
    const { position, state, history, error } = failing;
    return [{ group, partition, position, state, attempts: history.at(-1)?.attempt, error }];
  });
}
