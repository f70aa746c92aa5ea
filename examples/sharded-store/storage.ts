/** The durable storage that all nodes share, like the file system under Bigtable. It checks tokens. */
import { startJsonService } from "../json-service.ts";
import { KEYS, keysIn, type Range, REFUSED, type Reply, type Row } from "./protocol.ts";

interface Stored {
  /** The highest token that has opened the row. */
  token: number;
  /** Every amount that the row has had. The index is the version. */
  readonly amounts: number[];
}

export async function startStorage() {
  const table = new Map<string, Stored>(KEYS.map((key) => [key, { token: 0, amounts: [0] }]));
  const stored = (key: string): Stored => table.get(key) as Stored;
  const rowOf = (key: string): Row => {
    const { amounts } = stored(key);
    return { amount: amounts.at(-1) ?? 0, version: amounts.length - 1 };
  };

  /** Returns the rows of a range. From now on, the storage refuses the writes of earlier owners. */
  function open({ token, ...range }: Range & { token: number }): Reply<[string, Row][]> {
    const keys = keysIn(range);
    if (keys.some((key) => stored(key).token > token)) return REFUSED;
    for (const key of keys) stored(key).token = token;
    return { ok: true, value: keys.map((key) => [key, rowOf(key)]) };
  }

  function write({ key, amount, token }: { key: string; amount: number; token: number }) {
    if (stored(key).token > token) return REFUSED;
    stored(key).amounts.push(amount);
    return { ok: true, value: rowOf(key) };
  }

  const service = await startJsonService((path, body) =>
    path === "/open" ? open(body as never) : write(body as never),
  );
  return { ...service, amountsOf: (key: string): readonly number[] => stored(key).amounts };
}
