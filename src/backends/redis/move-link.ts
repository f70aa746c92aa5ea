/** Implements `MoveLink` with the operations of `lua/moves.ts`. */
import { text, utf8 } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { MovePhase } from "../../contract/move.ts";
import { isEntryKey } from "../../mechanisms/aggregation/limit/entry.ts";
import { SILENCE_MS } from "../commands/dialect.ts";
import type { MoveLink, Shown } from "../commands/moves.ts";
import type { Capacity } from "./capacity.ts";
import type { Connection } from "./connection.ts";
import { noRoom } from "./errors.ts";
import { HAS_DATA, LACKS_KEYS, OUTDATED } from "./lua/moves.ts";
import { bytesOf, type List, mapPairs, rowOf, statusOf } from "./replies.ts";

export function moveLink(connection: Connection, capacity: Capacity, label: string): MoveLink {
  return {
    show: async (request) => shownOf((await connection.send({ op: "show", ...request })) as List),
    change: async ({ from, to, ...change }) => {
      const states = { from: { ...from, other: "" }, to: { ...to, other: utf8(to.other) } };
      const entryKeys = change.rows?.map(([key]) => key).filter(isEntryKey);
      const request = { op: "move", entryKeys, ...change, ...states };
      // A full Redis can still be closed, opened and emptied.
      const reply =
        change.do === "load"
          ? (await capacity.sendIfRoom(request, SILENCE_MS))?.reply
          : await connection.send(request);
      if (reply === undefined) throw new QuorateError(noRoom(label));
      if (reply === OUTDATED) return "outdated";
      if (reply === LACKS_KEYS) return "lacks keys";
      return reply === HAS_DATA ? "has data" : shownOf(reply as List);
    },
  };
}

function shownOf([phase, id, other, revision, tokenBase, rows, leases, status]: List): Shown {
  return {
    phase: bytesOf(phase) as MovePhase,
    id: bytesOf(id),
    other: text(bytesOf(other)),
    revision: revision as number,
    tokenBase: tokenBase as number,
    rows: mapPairs(rows, rowOf),
    leases: mapPairs(leases, (lease, ttlMs) => [lease, ttlMs as number] as const),
    status: status === null ? undefined : statusOf(status as List),
  };
}
