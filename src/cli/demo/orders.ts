/**
 * The orders of the demo shop: a saga, and the queues that it fills. Only the services that the
 * steps call are simulated. Each outage ends after a few calls, so a retry in the console succeeds.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { define, JobError, type Quorate, steps } from "../../sdk/index.ts";

interface Order {
  readonly customer: string;
  readonly item: string;
  readonly cents: number;
}

interface Email {
  readonly to: string;
  readonly template: "receipt" | "reminder";
  readonly order: string;
}

const retry = { attempts: 3, minMs: 100, maxMs: 400 };
const keepResultMs = 600_000;
const PlaceOrder = define.saga<Order>("place-order", { retry, keepMs: keepResultMs });
const Emails = define.queue<Email>("emails", { retry, keepResultMs });
const Documents = define.queue<{ readonly make: string }>("documents", { retry, keepResultMs });
const Imports = define.queue<{ readonly seller: string; readonly product: number }>("imports", {
  tenant: ({ seller }) => seller,
  perTenant: { concurrency: 2 },
  concurrency: 5,
  slowMs: 20_000,
});
const OnboardSeller = define.saga<{ readonly staff: number }>("onboard-seller", { retry });

const CUSTOMERS = ["ada", "grace", "edsger", "barbara", "leslie", "nancy", "tony"];
const ITEMS = ["teapot", "kettle", "mug", "strainer"];
const STUCK_ORDER = "order-1003";

/** Places order number `number`. The card of every eleventh order is declined. */
export async function placeOrder(q: Quorate, number: number): Promise<void> {
  const customer = `${CUSTOMERS[number % CUSTOMERS.length]}@example.com`;
  const item = ITEMS[number % ITEMS.length] ?? "";
  const cents = number % 11 === 0 ? 99_900 : 1_200 + (number % 9) * 350;
  await q.saga(PlaceOrder).start({ customer, item, cents }, { id: `order-${number}` });
}

export function workOnOrders(q: Quorate): void {
  const orderSteps = steps(PlaceOrder)
    .step("reserve", {
      run: ({ input }) => respond(60, { item: input.item, shelf: "B7" }),
      compensate: () => respond(40, undefined),
    })
    .step("charge", {
      run: async ({ input }) => {
        const charge = await respond(220, { cents: input.cents });
        if (input.cents > 90_000) throw new JobError("the card was declined", { retry: false });
        return charge;
      },
      compensate: () => respond(120, undefined),
    })
    .pivot("ship", { run: ({ id }) => respond(150, { parcel: id.replace("order-", "PX") }) })
    .step("invoice", {
      run: async ({ id }) => {
        await respond(80, undefined);
        if (id === STUCK_ORDER && isDown(id))
          throw new Error("accounting: 503 Service Unavailable");
        const children = ["invoice", "packing slip"].map((make) => ({ payload: { make } }));
        await q.queue(Documents).add({ make: "archive" }, { id, children });
      },
    })
    .step("notify", {
      run: async ({ id, input }) => {
        const receipt = { to: input.customer, template: "receipt", order: id } as const;
        await q.queue(Emails).add(receipt, { id: `receipt/${id}` });
        await q.counter("revenue-cents").add(input.cents);
      },
    });
  q.saga(PlaceOrder).work(orderSteps);
  q.queue(Documents).work(({ payload }) => respond(150, `${payload.make}.pdf`), { concurrency: 2 });
}

/** Adds the emails that fail, and starts the worker. */
export async function workOnEmails(q: Quorate): Promise<void> {
  for (let number = 981; number < 993; number++) {
    const to = `${CUSTOMERS[number % CUSTOMERS.length]}@${number % 4 ? "mail" : "typo"}.example`;
    const order = `order-${number}`;
    await q.queue(Emails).add({ to, template: "reminder", order }, { id: `reminder/${order}` });
  }
  q.queue(Emails).work(
    async function sendEmail({ id, payload, log }) {
      log(`rendered the template ${payload.template}`);
      await respond(payload.template === "receipt" ? 1_500 : 30, undefined);
      if (payload.to.endsWith("@typo.example"))
        throw new JobError("550 no such mailbox", { retry: false });
      if (payload.to.endsWith("@mail.example") && isDown(id))
        throw new Error("connect ETIMEDOUT smtp.mail.example:587");
      return { accepted: payload.to };
    },
    { concurrency: 2 },
  );
}

/** One seller floods the queue of imports. The others still get their turns. */
export async function workOnImports(q: Quorate): Promise<void> {
  for (const [seller, length] of Object.entries({ acme: 2_000, globex: 60, initech: 30 }))
    await q
      .queue(Imports)
      .addMany(Array.from({ length }, (_, product) => ({ payload: { seller, product } })));
  q.queue(Imports).work(({ signal }) => sleep(5_000, undefined, { signal }), { concurrency: 8 });
}

/** A run fans out into one invitation for each member of a seller's staff. */
export async function onboardSellers(q: Quorate): Promise<void> {
  const onboarding = steps(OnboardSeller)
    .pivot("open-account", { run: ({ id }) => respond(100, { account: id }) })
    .each("invite", {
      items: ({ id, input }) =>
        Array.from({ length: input.staff }, (_, at) => `staff-${at}@${id}.example`),
      concurrency: 2,
      run: ({ signal }) => sleep(3_000, "sent", { signal }),
    });
  q.saga(OnboardSeller).work(onboarding);
  for (const [id, staff] of Object.entries({ acme: 400, initech: 6 }))
    await q.saga(OnboardSeller).start({ staff }, { id });
}

function respond<T>(afterMs: number, value: T): Promise<T> {
  return sleep(afterMs * (0.5 + Math.random()), value);
}

const calls = new Map<string, number>();

/** Simulates an outage: returns true for the first `retry.attempts` calls with this id. */
function isDown(id: string): boolean {
  calls.set(id, (calls.get(id) ?? 0) + 1);
  return (calls.get(id) ?? 0) <= retry.attempts;
}
