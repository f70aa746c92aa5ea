/**
 * A payment service that charges each order once, however often the customer retries. The runner
 * restarts it after each kill.
 */
import { randomUUID } from "node:crypto";
import express, { type Response } from "express";
import { connect } from "quorate";
import { idempotent, rateLimit, type OnceAttempt } from "quorate/express";
import { BURST, CHARGE_WITHIN_MS, RATE_PER_SECOND } from "./limits.ts";

const { PORT, PROCESSOR = "", UNSAFE } = process.env;
const q = await connect();
const payments = q.once("payments", { keepMs: 3_600_000, onUnknown: "rerun", claimMs: 1_500 });
const charges = q.limit("charges", {
  rate: `${RATE_PER_SECOND}/s`,
  burst: BURST,
  onOutage: "closed",
});

// A real application takes the customer from the session, because anybody can set a header.
const customer = (request: express.Request): string | undefined => request.get("customer");
// The rate limit runs second, so a retry that gets the stored response does not count against it.
const protection = [
  idempotent(payments, { scope: customer }),
  rateLimit(charges, { key: (request: express.Request) => customer(request) ?? "anonymous" }),
];

const app = express();
app.use(express.json());
if (UNSAFE === undefined) app.use("/payments", ...protection);
app.post("/payments", async (request, response: Response<unknown, { once?: OnceAttempt }>) => {
  const { order, cents } = request.body as { readonly order: string; readonly cents: number };
  const { effectKey = randomUUID(), forget } = response.locals.once ?? {};
  const reply = await fetch(PROCESSOR, {
    method: "POST",
    headers: { "idempotency-key": effectKey },
    body: JSON.stringify({
      order,
      cents,
      customer: customer(request),
      until: Date.now() + CHARGE_WITHIN_MS,
    }),
    signal: AbortSignal.timeout(CHARGE_WITHIN_MS),
  }).catch(() => undefined);
  // 502 means that the card may have been charged. The retry has the same effectKey, so the
  // processor will not charge again. 503 means that the request arrived too late and nothing was
  // charged.
  if (reply === undefined) response.sendStatus(502);
  else if (!reply.ok) {
    forget?.();
    response.sendStatus(503);
  } else response.status(201).json(await reply.json());
});
app.listen(Number(PORT), "127.0.0.1").on("listening", () => console.log("ready"));
