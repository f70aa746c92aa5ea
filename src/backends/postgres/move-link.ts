/** Implements `MoveLink` with the functions of `move-sql.ts`, on the commit connection. */
import type { Lane } from "../commands/lane.ts";
import type { MoveLink, Shown } from "../commands/moves.ts";
import { FLUSH_SQL } from "./commit-sql.ts";
import { type Connection, DATA } from "./connection.ts";
import { isTransient } from "./errors.ts";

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
  // A change that has lost its connection may be visible although the synchronous standby lacks it.
  // So the next read also writes, and its commit waits for the standby.
  const confirm = `do $confirm$ begin ${FLUSH_SQL} update ${schema}.meta set move_id = move_id; end $confirm$;`;
  let isInDoubt = false;
  return {
    show: async (request) => {
      // The lock must precede the snapshot (see rewrite_keys).
      const lock = `lock table ${schema}.keys in access share mode;`;
      const shown = await select<Shown>(isInDoubt ? lock + confirm : lock, "show_move", request);
      isInDoubt = false;
      return shown;
    },
    change: async (request) => {
      try {
        return await select("", "move", request);
      } catch (error) {
        isInDoubt ||= isTransient(error);
        throw error;
      }
    },
  };
}
