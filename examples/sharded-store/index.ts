/** Simulates clients, analysts and an operator, and checks what the clients and analysts saw. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Route } from "quorate";
import { checkHistory, type HistoryEvent } from "quorate/testing";
import type { Example, Outside } from "../runner.ts";
import {
  isIn,
  KEYS,
  keysIn,
  pick,
  post,
  regionOf,
  type Query,
  type Range,
  type Row,
  type Totals,
} from "./protocol.ts";
import { startStorage } from "./storage.ts";

const CLIENTS = 16;
const ANALYSTS = 2;
const PAUSE_MS = 20;
const RESHAPE_MS = 300;

/** Everything that the outside world records. */
class Records {
  readonly histories = new Map<string, HistoryEvent[]>(KEYS.map((key) => [key, []]));
  /** For each key, the highest version that a client has seen. */
  readonly seen = new Map<string, number>();
  readonly wrongTotals: string[] = [];
  /** The keys on whose history the latest check gave up. */
  readonly undecided = new Set<string>();
  readonly counts: Record<string, number> = { read: 0, write: 0, query: 0 };
  nextOp = 1;

  count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }
}

interface Client {
  readonly process: string;
  /** Like a database driver, a client keeps its copy of the map until a request fails. */
  routes: readonly (Route & Range)[];
}

/** Reads or writes one key. Returns false if that failed. */
async function access({ process, routes }: Client, records: Records): Promise<boolean> {
  const key = pick(KEYS);
  const route = routes.find((each) => isIn(each, key));
  if (route?.ok !== true) return false;
  const { address, epoch } = route;
  const [op, kind] = [records.nextOp++, pick(["read", "write"] as const)];
  const history = records.histories.get(key) ?? [];
  const call = kind === "read" ? { kind, key } : { kind, key, value: String(op) };
  history.push({ type: "invoke", at: performance.now(), process, op, call });
  const reply = await post<Row>(`${address}/${kind}`, { key, epoch, amount: op });
  const at = performance.now();
  if (!reply.ok) {
    history.push({ type: reply.reason === "refused" ? "definite" : "indefinite", at, op });
    return false;
  }
  const { amount, version } = reply.value;
  const answer = kind === "read" ? { value: amount === 0 ? null : String(amount) } : {};
  history.push({ type: "answer", at, op, answer });
  records.seen.set(key, Math.max(version, records.seen.get(key) ?? 0));
  records.count(kind);
  return true;
}

/**
 * Runs a query. It is not a snapshot, so each row may count with any amount that it had while the
 * query ran. That gives exact bounds for each total.
 */
async function analyse(nodes: string[], records: Records, amountsOf: AmountsOf): Promise<void> {
  const [start = "", end] = [pick(KEYS), pick(KEYS)].toSorted();
  const query: Query = { start, end, multipleOf: pick([1, 2, 3]) };
  const seen = new Map(records.seen);
  const reply = await post<Totals>(`${pick(nodes)}/query`, query, 3_500);
  if (!reply.ok) return;
  for (const region of new Set(KEYS.map(regionOf)))
    for (const total of ["count", "sum"] as const) {
      let [low, high] = [0, 0];
      for (const key of keysIn(query).filter((each) => regionOf(each) === region)) {
        const shares = amountsOf(key)
          .slice(seen.get(key))
          .map((amount) => (amount % query.multipleOf !== 0 ? 0 : total === "sum" ? amount : 1));
        [low, high] = [low + Math.min(...shares), high + Math.max(...shares)];
      }
      const found = reply.value[region]?.[total] ?? 0;
      if (found >= low && found <= high) continue;
      const what = `the ${total} of ${region} is ${found}, not between ${low} and ${high}`;
      records.wrongTotals.push(`${JSON.stringify(query)}: ${what}`);
    }
  records.count("query");
}

type AmountsOf = (key: string) => readonly number[];

async function operate(node: string, records: Records): Promise<void> {
  const reply = await post<string>(`${node}/reshape`, {});
  if (reply.ok) records.count(reply.value);
}

function findViolations({ histories, wrongTotals, undecided }: Records): readonly string[] {
  undecided.clear();
  const found = [...histories].flatMap(([key, history]) => {
    // Without the result of a read, there is nothing to check.
    if (!history.some((event) => event.type === "answer" && "value" in event.answer)) return [];
    const { result, violations } = checkHistory(history);
    if (result !== "valid" && violations.length === 0) undecided.add(key);
    return violations.slice(0, 1).map((violation) => `${key}: ${violation}`);
  });
  return [...found, ...wrongTotals];
}

const example: Example = {
  invariant: "each key is linearizable, and a query counts each row once, with a current amount",
  processes: 3,
  async begin({ ports }): Promise<Outside> {
    const nodes = ports.map((port) => `http://127.0.0.1:${port}`);
    const [storage, records] = [await startStorage(), new Records()];
    const { counts } = records;
    return {
      environment: { STORAGE: storage.url, NODES: nodes.join() },
      load: async (stop) => {
        const repeat = async (pauseMs: number, step: () => Promise<void>): Promise<void> => {
          for (; !stop.aborted; await sleep(pauseMs)) await step();
        };
        const client = (_: unknown, at: number): Promise<void> => {
          const own: Client = { process: `client ${at}`, routes: [] };
          return repeat(PAUSE_MS, async () => {
            if (await access(own, records)) return;
            const reply = await post<Client["routes"]>(`${pick(nodes)}/routes`, {});
            if (reply.ok) own.routes = reply.value;
          });
        };
        const analyst = (): Promise<void> =>
          repeat(5 * PAUSE_MS, () => analyse(nodes, records, storage.amountsOf));
        await Promise.all([
          ...Array.from({ length: CLIENTS }, client),
          ...Array.from({ length: ANALYSTS }, analyst),
          ...nodes.map((node) => repeat(RESHAPE_MS, () => operate(node, records))),
        ]);
        const done = Object.entries(counts).map(([what, count]) => `${what} ${count}`);
        console.log(`Completed: ${done.join(", ")}`);
      },
      operations: () => (counts["read"] ?? 0) + (counts["write"] ?? 0) + (counts["query"] ?? 0),
      violations: () => findViolations(records),
      unfinished: () => [...records.undecided].map((key) => `${key}: the check did not finish`),
      end: () => storage.close(),
    };
  },
};

export default example;
