/** The stateless ticket shop. The runner restarts it after each kill. */
import express from "express";
import { connect, define, QuorateError } from "quorate";
import { waitInLine } from "quorate/express";
import { readThenWrite } from "./unsafe.ts";
import { BOX_OFFICE_HOLD_MS, SEATS } from "./venue.ts";

const { PORT, OUTSIDE, PASS, UNSAFE } = process.env;
const q = await connect();
// Simulated customers get 2 s to pay. A real shop would allow 10 minutes.
const concert = q.inventory(define.inventory("concert", { holdMs: 2_000, perCustomer: 4 }));
const room = q.waitingRoom("concert", { admit: "60/s", inside: 500, stayMs: 20_000 });
const seats = UNSAFE === undefined ? concert : readThenWrite(q, 2_000);
// The box office sells the same stock, with longer holds and no limit per customer.
const boxOffice =
  UNSAFE === undefined
    ? q.inventory(define.inventory("concert", { holdMs: BOX_OFFICE_HOLD_MS }))
    : seats;
// `stock` is idempotent. The check before it only makes restarts faster.
const longTimeout = { timeoutMs: 60_000 };
if ((await concert.explain(longTimeout)).total < SEATS.length)
  await concert.stock(SEATS, longTimeout);

interface Body {
  /**
   * A real application takes the customer from the session, and the payment provider signs its
   * calls.
   */
  readonly customer: string;
  /** The secret that lets the box office skip the waiting room. */
  readonly pass?: string;
  readonly seats: readonly string[];
  readonly hold: string;
  readonly payment: string;
}
const bodyOf = (request: express.Request): Body => request.body as Body;
const line = waitInLine(room, { visitor: (request: express.Request) => bodyOf(request).customer });

const app = express();
app.use(express.json());
app.use(["/enter", "/hold"], (request, response, next) =>
  bodyOf(request).pass === PASS ? next() : line(request, response, next),
);
app.post("/enter", (_request, response) => response.json({ ok: true }));
app.post("/leave", async (request, response) => {
  response.json(await room.leave(bodyOf(request).customer));
});
app.post("/hold", async (request, response) => {
  const { customer, pass, seats: wanted } = bodyOf(request);
  response.json(await (pass === PASS ? boxOffice : seats).hold(wanted, { for: customer }));
});

// The payment provider repeats these two calls until it gets status 200.
app.post("/payment-failed", async (request, response) => {
  response.json(await seats.void(bodyOf(request).hold));
});
app.post("/paid", async (request, response) => {
  const { hold, payment } = bodyOf(request);
  const sale = await seats.confirm(hold, { key: payment });
  const sent = await fetch(`${OUTSIDE}/${sale.ok ? "tickets" : "refund"}`, {
    method: "POST",
    body: JSON.stringify({ payment, seats: sale.ok ? sale.units : [] }),
  });
  response.status(sent.status).json({ ok: sale.ok });
});

app.get("/live", async (_request, response) => {
  const stop = new AbortController();
  const { signal } = stop;
  response.on("close", () => stop.abort()).type("text/event-stream");
  const stream = async (event: string, changes: AsyncIterable<unknown>): Promise<void> => {
    for await (const each of changes)
      response.write(`event: ${event}\ndata: ${JSON.stringify(each)}\n\n`);
  };
  await Promise.all([
    stream("seats", concert.watchUnits({ signal })),
    stream("room", room.watch({ signal })),
  ]);
});
// An error is not a refusal. Status 503 makes the caller retry, which is safe for every route
// above.
app.use(((error, _request, response, next) => {
  if (!QuorateError.is(error) || error.code === "BUG" || response.headersSent) next(error);
  else response.sendStatus(503);
}) satisfies express.ErrorRequestHandler);
app.listen(Number(PORT), "127.0.0.1").on("listening", () => console.log("ready"));
