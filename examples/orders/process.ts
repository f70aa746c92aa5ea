/** A shop that reserves, charges and ships each order, or undoes what it has begun. */
import express from "express";
import { connect, define, JobError, steps, type StepContext } from "quorate";
import { STEP_TIMEOUT_MS, type Booking, type Order, type Outcome, type Reply } from "./protocol.ts";

const { PORT, STOCK = "", PAYMENT = "", SHIPPING = "", UNSAFE } = process.env;

// Two attempts are few, so that many runs are compensated or need attention.
const Checkout = define.saga<Order>("checkout", {
  retry: { attempts: 2, minMs: 20 },
  timeoutMs: STEP_TIMEOUT_MS,
  claimMs: 2_000,
});

/** Sends a step or its compensation. Both have the same key, by which the service matches them. */
async function send(
  url: string,
  { id, key, signal }: StepContext<Order, object>,
  what: string,
  amount: number,
) {
  const headers = UNSAFE === undefined ? { "idempotency-key": key } : {};
  const response = await fetch(url, {
    method: "POST",
    headers,
    body: JSON.stringify({ order: id, what, amount } satisfies Booking),
    signal,
  });
  const reply = (await response.json()) as Reply;
  if (response.status === 409) throw new JobError(`${url}: ${reply}`, { retry: false });
  if (!response.ok) throw new Error(`${url}: ${reply}`);
}

const checkout = steps(Checkout)
  .each("reserve", {
    items: ({ input }) => input.lines,
    run: (step) => send(`${STOCK}/do`, step, step.item.product, step.item.count),
    compensate: (step) => send(`${STOCK}/undo`, step, step.item.product, step.item.count),
  })
  .step("charge", {
    run: (step) => send(`${PAYMENT}/do`, step, "cents", step.input.cents),
    compensate: (step) => send(`${PAYMENT}/undo`, step, "cents", step.input.cents),
  })
  .pivot("ship", { run: (step) => send(`${SHIPPING}/do`, step, "parcels", 1) });

const q = await connect();
const orders = q.saga(Checkout);
// The services fail all the time. The history of a run has its errors.
orders.work(checkout, { concurrency: 32, onError: () => {} });

async function place(order: Order): Promise<Outcome | undefined> {
  const run = await orders.start(order, { id: order.id });
  const result = await run.result({ waitMs: 2_000 });
  if (result.ok) return "done";
  const { reason } = result;
  return reason === "compensated" || reason === "needs-attention" ? reason : undefined;
}

/**
 * What an operator does when the services work again. A refusal after a lost reply does not show that
 * nothing was shipped. This service repeats its first reply, so the operator can trust "declined".
 */
async function retryAll(): Promise<void> {
  for await (const { id, why } of orders.list({ state: "needs-attention" }))
    await (why.endsWith("declined") ? orders.compensate(id) : orders.retry(id));
}

const app = express();
app.use(express.json());
// Both requests are safe to repeat, so after any error the client gets 503 and sends it again.
app.post("/orders", async (request, response) => {
  const outcome = await place(request.body as Order).catch(() => undefined);
  response.status(outcome === undefined ? 503 : 200).json(outcome ?? "try again");
});
app.post("/retry", async (_, response) => {
  await retryAll().then(
    () => response.json("retried"),
    () => response.status(503).json("try again"),
  );
});
app.listen(Number(PORT), "127.0.0.1").on("listening", () => console.log("ready"));
