/**
 * The backend side of the guard: stores the highest admitted token and its holder.
 *
 * Cost: reads one key, and writes it only if the token is higher.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { record, type StoredRecord } from "../../kit/records/record.ts";
import { accepts, staleToken, type Guarded } from "./guard.ts";
import * as is from "../../kit/records/schema.ts";
import { procedure } from "../../kit/records/procedure.ts";

export const guardRecord: StoredRecord<Guarded> = record(
  "guard",
  is.shape({ token: is.integer, holder: is.text }),
);

/** Admits a holder. Throws STALE_TOKEN (definite) if the holder has been replaced. */
export const admit = procedure(
  "selection/guard/admit@1",
  is.shape({
    key: is.key,
    /** The name for messages, such as `guard report`. */
    object: is.text,
    token: is.integer,
    holder: is.text,
  }),
  (tx, { key, object, token, holder }): null => {
    const kv = tx.get(key as Bytes);
    if (kv !== undefined) tx.useReserve("work");
    const last = kv === undefined ? undefined : guardRecord.decode(kv);
    if (!accepts(last, token, holder)) throw staleToken(object, token, holder, last);
    if (token !== last?.token) tx.put(key as Bytes, guardRecord.encode({ ...last, token, holder }));
    return null;
  },
  ({ key }) => key,
);
