/** Finds the jobs of a call with `tx` whose ids are in use, as far as the transaction can see. */
import type { JoinedTransaction } from "../../../contract/sql.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { jobRecord, keys } from "./layout.ts";
import type { Addition } from "./add-steps.ts";

/**
 * Returns true for each such job. A cancelled job has given up its id, even if it still runs.
 *
 * Cost: one statement if any job has an id, and another if one of these ids is known.
 */
export async function findDuplicates(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  additions: readonly Addition[],
): Promise<readonly boolean[]> {
  const read = async (parts: readonly string[]) => {
    if (parts.length === 0) return [];
    return (
      await joined.read(
        parts.map((part) => on.key(part)),
        true,
      )
    ).values;
  };
  const idOf = ({ job, replace }: Addition): string | undefined =>
    replace === true ? undefined : job.id;
  const ids = [...new Set(additions.flatMap((each) => idOf(each) ?? []))];
  const holders = await read(ids.map(keys.id));
  const known = ids.flatMap((id, at) => {
    const [name] = holders[at]?.split(" ", 1) ?? [];
    return name === undefined ? [] : { id, name };
  });
  const states = await read(known.flatMap(({ name }) => [keys.job(name), keys.cancelled(name)]));
  const taken = new Set<string>();
  for (const [at, { id }] of known.entries()) {
    const value = states[2 * at];
    const job = value === undefined ? undefined : jobRecord.read({ value });
    if (job !== undefined && job.end === undefined && states[2 * at + 1] === undefined)
      taken.add(id);
  }
  return additions.map((addition) => {
    const id = idOf(addition);
    if (id === undefined) return false;
    const isTaken = taken.has(id);
    taken.add(id);
    return isTaken;
  });
}
