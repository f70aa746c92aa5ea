/**
 * Upgrades the keys in etcd. Every release has made its requests conditional on one key, which data
 * formats 1 and 2 require to be absent. So that key now holds the format, and stops their clients.
 */
import { type Bytes, utf8 } from "../base/bytes.ts";
import { DATA_FORMAT } from "../contract/formats.ts";
import { type Compare, OPEN_END } from "../contract/requests.ts";
import { mayNotUpgrade } from "./errors.ts";
import { upgradeKeys } from "./keys.ts";
import { type Call, storeBehind } from "./stores.ts";

export const CURRENT: Bytes = utf8(`format ${DATA_FORMAT}`);
export const UPGRADING: Bytes = utf8(`upgrading to format ${DATA_FORMAT}`);
const ABSENT = { kind: "create", value: 0 } as const;

export interface OldEtcd {
  readonly call: Call;
  readonly label: string;
  readonly nowMs: number;
  readonly formatKey: Bytes;
  /** A key that the first client of every release stores. */
  readonly usedKey: Bytes;
  readonly isDenied: (error: unknown) => boolean;
}

/**
 * Upgrades the keys, and stores the format. A user with limited permissions can do that only for a new
 * store, and otherwise gets LAYOUT. Returns false if the store is new, and the user may not mark it.
 */
export async function upgradeEtcd(etcd: OldEtcd): Promise<boolean> {
  const ifAllowed = <T>(work: Promise<T>): Promise<T | undefined> =>
    work.catch((error: unknown) => {
      if (!etcd.isDenied(error)) throw error;
      return undefined;
    });
  if (await ifAllowed(upgradeAll(etcd))) return true;
  const used = await ifAllowed(valueOf(etcd, etcd.usedKey));
  const format = await valueOf(etcd, etcd.formatKey);
  if (format === UPGRADING || (format === undefined && used !== undefined))
    throw mayNotUpgrade(etcd.label, "Connect once as a user who may write all keys.");
  return (await ifAllowed(putIf(etcd, ABSENT, CURRENT))) !== undefined;
}

async function upgradeAll(etcd: OldEtcd): Promise<true> {
  // A user who may not read all keys must not stop the earlier release.
  await etcd.call({ kind: "range", key: OPEN_END, end: OPEN_END, limit: 1, keysOnly: true });
  await putIf(etcd, ABSENT, UPGRADING);
  if ((await valueOf(etcd, etcd.formatKey)) !== UPGRADING) return true;
  await upgradeKeys(storeBehind(etcd.call, etcd.nowMs));
  await putIf(etcd, { kind: "value", value: UPGRADING }, CURRENT);
  return true;
}

async function valueOf({ call }: OldEtcd, key: Bytes): Promise<Bytes | undefined> {
  return (await call({ kind: "range", key })).kvs[0]?.value;
}

function putIf({ call, formatKey: key }: OldEtcd, target: Compare["target"], value: Bytes) {
  const compare = [{ key, result: "equal", target } as const];
  return call({ kind: "txn", compare, success: [{ kind: "put", key, value }], failure: [] });
}
