/** The programs of an application whose definitions, producer and worker are separate packages. */

export const DEFINITIONS = `
import { define } from "quorate";
import * as z from "zod";

export interface Email { to: string; tags: string[]; at: Date }
export interface Receipt { status: "sent" | "bounced"; at: Date }
const digits = z.string().transform(Number);

export const Emails = define.queue<Email, Receipt>("emails", { tenant: ({ to }) => to });
export const Sums = define.queue("sums", { payload: digits, result: digits, key: (n) => n.toFixed() });
export const Counts = define.queue<string, number>("counts", { result: z.number() });
export const Pings = define.queue<void>("pings");
export const Sent = define.outbox<Email>("sent");
export const Clicks = define.topic("clicks", { payload: digits });
export const Orders = define.saga<Email, { mail: Receipt; gift?: number }, { ok: boolean }>(
  "orders",
  { signals: { ok: z.boolean() } },
);
export const Bills = define.saga("bills", {
  input: digits,
  signals: { tip: digits },
  results: { pay: digits },
});`;

/** `typeOf(value).is<T>(true)` compiles only if the value has exactly the type `T`. */
export const PRELUDE = `
import { define, type Quorate, steps } from "quorate";
import { Bills, Clicks, Counts, Emails, Orders, Pings, Sent, Sums } from "definitions";
import * as z from "zod";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<A>(value: A): { is<B>(same: Same<A, B>): void };
declare const q: Quorate;
const at = new Date();
const email = { to: "ann", tags: ["new"], at };
`;

export const PRODUCER = `
export const [emails, sums, orders] = [q.queue(Emails), q.queue(Sums), q.saga(Orders)];
await sums.add("1", {
  children: [
    { payload: "2", onFailure: "ignore", retry: { attempts: 1 } },
    { queue: Emails, payload: { to: "bob", tags: ["a"], at }, children: [{ payload: email }] },
    { queue: Pings },
    { queue: "by-name", payload: 5 },
    ...["a", "b"].map((payload) => ({ queue: Counts, payload })),
  ],
});
const mixed = [{ queue: Emails, payload: email }, { queue: Counts, payload: "a" }, { payload: "3" }];
await sums.add("1", { children: mixed });
const Resizes = define.queue<{ size: "small" | "large" }>("resizes");
await sums.add("1", {
  children: [1].map(() => ({ queue: Resizes, payload: { size: "small" }, onFailure: "ignore" })),
});
await q.schedule("daily").addTo(Emails, email);

export const [sent, sum, job] = [await emails.result("a"), await sums.result("a"), await emails.get("a")];
if (sent.ok) typeOf(sent.value.at).is<string>(true);
if (sum.ok) typeOf(sum.value).is<number>(true);
typeOf(job?.payload?.at).is<string | undefined>(true);
for await (const { payload } of sums.list()) typeOf(payload).is<number | undefined>(true);
for await (const { result } of sums.follow("a")) typeOf(result).is<number | undefined>(true);
for await (const { result } of emails.children("a", { queue: Sums })) typeOf(result).is<number | undefined>(true);
for await (const { payload } of q.outbox(Sent).list()) typeOf(payload?.to).is<string | undefined>(true);
for await (const { payload } of q.topic(Clicks).events()) typeOf(payload).is<number | undefined>(true);
for await (const { payload } of q.topic(Clicks).deadLetters()) typeOf(payload).is<number | undefined>(true);

export const run = await orders.start(email);
await orders.signal(run.id, "ok", true);
export const [order, bill] = [await run.result(), await q.saga(Bills).result("a")];
if (order.ok) typeOf(order.results.mail.at).is<string>(true);
if (order.ok) typeOf(order.results.ok).is<boolean | undefined>(true);
if (bill.ok) typeOf(bill.results.pay).is<number>(true);
typeOf((await q.saga(Bills).get("a"))?.input).is<number | undefined>(true);`;

/** Returns a call of `workBatches` for a queue without a result type, and one for a topic. */
const batchCalls = (handler: string): string[] => [
  `q.queue<number>("v").workBatches(${handler}, { size: 2 });`,
  `q.topic<number>("v").workBatches(${handler}, { size: 2, group: "g" });`,
];
const VALID_BATCH_HANDLERS = [
  `() => {}`,
  `async () => {}`,
  `() => { throw new Error(); }`,
  `(): unknown[] => []`,
  `(): any => []`,
  `async (): Promise<any[]> => []`,
  `(all) => all.map(({ payload }) => typeOf(payload).is<number>(true))`,
  `(all) => all.map(async () => ({ status: "rejected", reason: "fraud" }))`,
  `(all) => all.map(() => ({ status: "skipped" as const, reason: "old" }))`,
  `(all) => all.map(() => ({ status: "rejected", reason: "fraud", id: 1 }))`,
  `(all) => all.map(() => ({ status: "rejected", reason: new Error() }))`,
  `(all) => all.map(() => ({ status: 404, reason: "missing" }))`,
  `(all) => Promise.allSettled(all.map(async () => ({ status: "rejected", reason: "fraud" })))`,
  `(all) => all.map(() => entry)`,
  `(all) => Promise.all(all.map(async () => entry))`,
  `(all) => Promise.allSettled(all.map(async () => entry))`,
  `async () => list`,
  `() => new Promise<void>((resolve) => resolve())`,
  `handler`,
  `entry ? handler : () => [1]`,
  `traced(async (all) => all.map(({ payload }) => payload.toFixed()))`,
  `decorated(async (all) => all.map(({ payload }) => payload.toFixed()))`,
];
const REJECTING_BATCH_HANDLERS = [
  `() => [{ status: "rejected", reason: "fraud" }]`,
  `async (all) => all.map(({ payload }) => payload ? { status: "ok", id: 1 } : { status: "rejected", reason: "fraud" })`,
  `(all) => Promise.all(all.map(async () => ({ status: "rejected", reason: { code: 1 } })))`,
  `(all) => all.map(({ payload }) => payload ? new Error() : { status: "rejected", reason: "fraud" })`,
  `async (): Promise<{ status: string; reason?: string }[] | undefined> => []`,
];

export const BATCH_WORKER = `
declare function traced<A, R>(handler: (argument: A) => R): (argument: A) => R;
declare function decorated<F extends (...all: any[]) => unknown>(handler: F): F;
export function generic<E, L extends unknown[], H extends () => Promise<void>>(entry: E, list: L, handler: H): void {
${VALID_BATCH_HANDLERS.flatMap(batchCalls).join("\n")}
q.topic<E>("v").workBatches(() => entry, { size: 2, group: "g" });
q.topic("v").workBatches((): unknown => 1, { size: 2, group: "g" });
}
q.queue(Emails).workBatches(async (jobs) => jobs.map(() => ({ status: "sent", at })), { size: 2 });`;

export const WORKER = `
q.queue(Emails).work(async (job) => {
  typeOf(job.payload.at).is<string>(true);
  for (const { result } of await job.children(Sums)) typeOf(result).is<number | undefined>(true);
  for (const { result } of await job.children()) typeOf(result).is<unknown>(true);
  await job.onSuccess.add(Sums, "1");
  return { status: "sent", at };
});
q.queue(Sums).workBatches((jobs) => jobs.map(({ payload }) => payload.toFixed() || new Error()), { size: 2 });
q.queue<string, { status: string; reason: string }>("v").workBatches((jobs) => jobs.map(async () => ({ status: "rejected", reason: "fraud" })), { size: 2 });
q.queue(Pings).workBatches(async () => {}, { size: 2 });
await q.queue(Sums).complete("claim", { result: "1" });
await q.queue(Pings).complete("claim");

export const order = steps(Orders)
  .signal("ok")
  .step("mail", { run: async () => ({ status: "sent", at }) })
  .step("gift", { when: ({ results }) => results.ok, run: () => 1 })
  .step("log", { run: ({ results }) => typeOf(results.mail.at).is<string>(true) });
q.saga(Orders).work(order);
q.saga(Orders).work(steps(Orders).parallel({
  mail: { run: () => ({ status: "sent", at }) },
  gift: { run: ({ input }) => input.tags.length },
  log: { run: () => {} },
}));
q.saga(Orders).work(order.parallel({ audit: { run: () => 1 } }));
q.saga(Bills).work(
  steps(Bills).signal("tip").pivot("pay", { run: ({ input, results }) => (input + results.tip).toFixed() }),
);`;

const NOT_A_STRING = /'number' is not assignable to (parameter of )?type 'string/;
const NO_ARGUMENT = /give a type argument for each schema/;

/** Each line must cause an error with this text. */
export const MISTAKES: readonly (readonly [line: string, message: RegExp])[] = [
  [`q.queue(Sums).add(1)`, NOT_A_STRING],
  [`q.queue(Sums).work(() => 1)`, NOT_A_STRING],
  [`q.queue(Emails).work(() => ({ status: "lost", at }))`, /'"lost"' is not assignable/],
  [`q.queue(Emails).work(async () => {})`, /'void' is not assignable/],
  [`q.queue(Sums).workBatches(() => [1], { size: 1 })`, /'number' is not assignable/],
  [
    `q.queue<string, { status: string; reason?: string }>("v").workBatches(() => [{ status: "rejected", reason: "fraud" }], { size: 1 })`,
    /PromiseLike/,
  ],
  ...REJECTING_BATCH_HANDLERS.flatMap(batchCalls).map(
    (line) => [line, /Return data in a promise/] as const,
  ),
  [`q.queue(Emails).workBatches(() => {}, { size: 1 })`, /'void' is not assignable/],
  [`q.queue(Sums).complete("claim", { result: 1 })`, NOT_A_STRING],
  [`q.queue(Sums).complete("claim")`, /complete needs a result/],
  [`q.queue(Sums).add("1", { children: [{ payload: 1 }] })`, NOT_A_STRING],
  [
    `q.queue(Sums).add("1", { children: [{ queue: Emails, payload: { nonsense: 1 } }] })`,
    /'nonsense' does not exist in type 'Email'/,
  ],
  [`q.queue(Sums).add("1", { children: [{ queue: Emails }] })`, /'payload' is missing/],
  [`q.queue(Sums).add("1", { children: [{ payload: "1", delay: 5 }] })`, /'delay' does not exist/],
  [
    `q.queue("a").add(1, { children: [{ queue: Sums, payload: "1", children: [{ payload: 1 }] }] })`,
    NOT_A_STRING,
  ],
  [
    `q.queue("a").add(1, { children: [1].map((payload) => ({ queue: Sums, payload })) })`,
    NOT_A_STRING,
  ],
  [
    `const swapped = [{ queue: Sums, payload: email }, { queue: Emails, payload: "1" }]; q.queue("a").add(1, { children: swapped })`,
    /not assignable/,
  ],
  [`q.queue(Sums).add("1", { children: email.to ? [{ payload: 1 }] : undefined })`, NOT_A_STRING],
  [`q.saga(Bills).start(1)`, NOT_A_STRING],
  [`q.saga(Bills).signal("a", "tip", 1)`, NOT_A_STRING],
  [`q.saga(Bills).skip("a", "pay", { result: 1 })`, /not assignable to type .string/],
  [`q.saga(Orders).signal("a", "typo", true)`, /'"typo"' is not assignable/],
  [`q.saga(Orders).signal("a", "ok", 5)`, /parameter of type 'boolean'/],
  [`steps(Orders).signal("typo")`, /'"typo"' is not assignable/],
  [`steps(Bills).step("pay", { run: () => 1 })`, NOT_A_STRING],
  [`steps(Orders).child("a", { saga: Bills, input: () => 1 })`, NOT_A_STRING],
  [`steps(Orders).each("a", { items: () => [1], saga: Bills, input: () => 1 })`, /No overload/],
  [`steps(Bills).parallel({ pay: { run: () => 1 } })`, NOT_A_STRING],
  [`q.saga(Bills).work(steps(Bills).step("pai", { run: () => "1" }))`, /'pay' is missing/],
  [
    `q.saga(Bills).work(steps(Bills).step("pay", { when: () => true, run: () => "1" }))`,
    /'undefined' is not assignable/,
  ],
  [`q.saga(Bills).result("a").then((end) => end.ok && end.results.pai)`, /'pai' does not exist/],
  [`define.saga<string>("s", { signals: { ok: z.boolean() } })`, NO_ARGUMENT],
  [`q.saga<string>("s", { signals: { ok: z.boolean() } })`, NO_ARGUMENT],
  [`define.queue<string>("q", { result: z.number() })`, NO_ARGUMENT],
  [`define.queue<string, string>("q", { result: z.number() })`, NOT_A_STRING],
  [`define.queue("q", { payload: z.string(), keepMs: 1 })`, /'keepMs' does not exist/],
  [`define.saga("s", { signals: { ok: z.boolean() }, keep: 1 })`, /'keep' does not exist/],
];
