/**
 * One client of a soak run. It uses the primitives at a fixed rate, and reports each finished round,
 * handler and error to its parent. Arguments: the URL, the ms per round, and optionally `leak`.
 */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, define, steps } from "quorate";

const KEEP_MS = 3_000;
const ONCE = { keepMs: KEEP_MS, onUnknown: "rerun" } as const;
const LIMIT = { rate: "2/s", onOutage: "closed" } as const;
/** A limit reports an outage after 1 s by default, which a busy machine can exceed. */
const PATIENT = { timeoutMs: 10_000 };
const RETRY = { attempts: 3, minMs: 50, maxMs: 200 };
const PADDING = "x".repeat(200);
const LEAK_MS = 500;

const [url = "", roundMs, leak] = process.argv.slice(2);
const report = (event: string): void => void process.send?.(event);
const reportError = (error: unknown): void => report(`FAILED ${String(error).slice(0, 300)}`);
/** The message of the error that handlers throw on purpose. */
const PLANNED = "planned failure";
const PAY_WITHIN_MS = 1_000;
/** The ids of the orders whose signal is on its way, or took too long. */
const paidLate = new Set<string>();

/** Half of the orders get no signal on purpose. A worker reports each of them as a final failure. */
function isExpectedTimeout(message: string): boolean {
  if (!message.includes("timed out while waiting for the signal paid")) return false;
  return ["unpaid-", ...paidLate].some((id) => message.includes(id));
}

function warn(message: string): void {
  if (!message.includes(PLANNED) && !isExpectedTimeout(message)) reportError(message);
}

const q = await connect(url, { logger: { warn } });

interface Work {
  /** The number of attempts that fail. */
  readonly failures: number;
  readonly tenant: string;
  readonly padding: string;
}

const handler =
  (event: string) =>
  ({ payload, attempt }: { readonly payload: Work; readonly attempt: number }): string => {
    if (attempt <= payload.failures) throw new Error(PLANNED);
    report(event);
    return PADDING;
  };

const jobs = q.queue(
  define.queue<Work>("jobs", {
    tenant: ({ tenant }) => tenant,
    key: ({ tenant }) => tenant,
    retry: RETRY,
    keepResultMs: KEEP_MS,
    keepFailedMs: KEEP_MS,
  }),
);
const messages = q.outbox(define.outbox<Work>("messages", { retry: { minMs: 50 } }));
const Orders = define.saga<Work>("orders", { retry: RETRY, keepMs: KEEP_MS });
const order = steps(Orders)
  .lock("lock", { names: ({ input }) => [input.tenant] })
  .step("reserve", { run: () => report("steps"), compensate: () => {} })
  .sleep("sleep", { delayMs: 100 })
  .signal("paid", { timeoutMs: PAY_WITHIN_MS });
const events = q.topic<Work>("events", {
  partitions: 4,
  key: ({ tenant }) => tenant,
  retention: { ageMs: 10 * KEEP_MS },
  retry: RETRY,
});
const stock = q.inventory("stock", { holdMs: 2_000, keepMs: KEEP_MS });
await stock.stock(1_000);

const workers = [
  jobs.work(handler("jobs"), { concurrency: 4 }),
  q.saga(Orders).work(order),
  messages.relay(handler("messages")),
  events.work(handler("events"), { group: "readers", concurrency: 4 }),
  q.schedule("tick", { everyMs: 1_000 }).work(() => report("ticks")),
];
for (const { done } of workers) done.catch(reportError);

/** Sells a unit and takes it back, voids its hold, or lets its hold expire. */
async function shop(round: number, id: string): Promise<void> {
  const hold = await stock.hold(1, { for: id });
  if (!hold.ok) throw new Error(hold.why);
  if (round % 3 === 0) await stock.void(hold.id);
  else if (round % 3 === 1 && (await stock.confirm(hold.id, { key: id })).ok)
    await stock.restock(hold.id);
}

async function useNamespace(id: string): Promise<void> {
  const tenant = q.namespace(id);
  await tenant.lock("lock").run(async () => {
    await tenant.once("once", ONCE).run("key", () => PADDING);
    await tenant.limit("limit", LIMIT).allow("key", PATIENT);
    await tenant.counter("counter").add(1);
    await tenant.counter("counter").reset();
  });
}

async function allow(key: string): Promise<void> {
  const result = await q.limit("requests", LIMIT).allow(key, PATIENT);
  if (!result.ok && result.reason === "outage") throw new Error(result.why);
}

async function orderAndPay(input: Work, id: string): Promise<void> {
  const beganAt = performance.now();
  paidLate.add(id);
  await q.saga(Orders).start(input, { id });
  await q.saga(Orders).signal(id, "paid", true);
  if (performance.now() - beganAt < PAY_WITHIN_MS) paidLate.delete(id);
}

/** Returns the calls of one round. Every round uses new keys, tenants and names. */
function callsOf(round: number, id: string): readonly Promise<unknown>[] {
  const work = (failures: number): Work => ({ failures, tenant: id, padding: PADDING });
  const pay = (): Promise<unknown> => q.once("payments", ONCE).run(id, () => PADDING);
  return [
    jobs.add(work([0, 0, 1, 0, RETRY.attempts][round % 5] ?? 0), { delayMs: 500 * (round % 2) }),
    messages.publish(work(round % 5 === 0 ? 1 : 0)),
    events.publish(work(round % 10 === 0 ? 1 : 0)),
    pay().then(pay),
    allow(round % 2 === 0 ? id : "shared"),
    q.lock("shared").run(() => sleep(5)),
    q.locks([id, "other"]).run(() => {}),
    q.lock(["leased", id]).lease({ ttlMs: 1_000 }),
    q.counter("rounds").add(1),
    shop(round, id),
    ...(round % 2 === 0 ? [useNamespace(id)] : []),
    ...(round % 4 === 0
      ? [
          q
            .election("leader")
            .campaign()
            .then((won) => won.resign()),
        ]
      : []),
    ...(round % 8 === 2 ? [orderAndPay(work(0), id)] : []),
    ...(round % 8 === 6 ? [q.saga(Orders).start(work(0), { id: `unpaid-${id}` })] : []),
    ...(round % 4 === 1
      ? [
          q
            .schedule(id, { delayMs: 3_600_000 })
            .addTo("later", null)
            .then(() => q.schedule(id).delete()),
        ]
      : []),
  ];
}

/** Leaks at a fixed rate, because the rounds slow down on a busy machine. */
function leakSteadily(): void {
  const leaked: unknown[] = [];
  setInterval(() => {
    while (leaked.length * LEAK_MS < performance.now() - beganMs) {
      const id = leaked.push(Buffer.alloc(250_000));
      for (let at = 0; at < 30; at++) q.kv.put(["leak", id, at], "").catch(reportError);
    }
  }, LEAK_MS);
}

const beganMs = performance.now();
if (leak !== undefined) leakSteadily();
for (let round = 0; ; round++) {
  await Promise.all(callsOf(round, randomUUID()).map((call) => call.catch(reportError)));
  report("rounds");
  await sleep(Math.max(0, beganMs + (round + 1) * Number(roundMs) - performance.now()));
}
