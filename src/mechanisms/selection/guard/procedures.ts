/**
 * The backend side of the guard: stores the highest admitted token and its holder.
 *
 * Cost: reads one key, and writes it only if the token is higher.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure } from "../../../contract/procedure.ts";
import { record, type StoredRecord } from "../../kit/record.ts";
import type { Guarded } from "./guard.ts";
import { accepts, staleToken } from "./guard.ts";
import * as is from "../../kit/schema.ts";
import { procedure } from "../../kit/procedure.ts";

export const guardRecord: StoredRecord<Guarded> = record(
  "guard",
  is.shape({ token: is.integer, holder: is.text }),
);

export interface AdmitArgs {
  readonly key: string;
  /** The name for messages, such as `guard report`. */
  readonly object: string;
  readonly token: number;
  readonly holder: string;
}

/** Admits a holder. Throws STALE_TOKEN (definite) if the holder has been replaced. */
export const admit: Procedure<AdmitArgs, null> = procedure(
  "selection/guard/admit@1",
  is.struct<AdmitArgs>({ key: is.key, object: is.text, token: is.integer, holder: is.text }),
  (tx, { key, object, token, holder }) => {
    const kv = tx.get(key as Bytes);
    if (kv !== undefined) tx.useReserve("work");
    const last = kv === undefined ? undefined : guardRecord.decode(kv);
    if (!accepts(last, token, holder)) throw staleToken(object, token, holder, last);
    if (token !== last?.token) tx.put(key as Bytes, guardRecord.encode({ ...last, token, holder }));
    return null;
  },
  ({ key }) => key,
);
