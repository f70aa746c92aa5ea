/** Implements `MoveLink` with the functions of `move-sql.ts`, on the commit connection. */
import type { Lane } from "../commands/lane.ts";
import type { MoveLink } from "../commands/moves.ts";
import { type Connection, DATA } from "./connection.ts";

/**
 * The time limit of one attempt. It may wait for a lock for half of this time, and users' new
 * transactions queue behind it during that wait.
 */
const LIMIT_MS = 8_000;

/** `lane` owns `connection`. */
export function moveLink(schema: string, lane: Lane, connection: Connection): MoveLink {
  const select = async <R>(before: string, name: string, request: object): Promise<R> => {
    const text = `${before} select ${schema}.${name}(${DATA}::jsonb) as reply`;
    const [row] = await lane.lend(() => connection.query(text, JSON.stringify(request), LIMIT_MS));
    return JSON.parse(row?.["reply"] as string) as R;
  };
  return {
    // The lock must precede the snapshot (see rewrite_keys).
    show: (request) =>
      select(`lock table ${schema}.keys in access share mode;`, "show_move", request),
    change: (request) => select("", "move", request),
  };
}
