/**
 * A payment server: `node payment-program.js STORE RECEIVER`. The handler sends a charge with its
 * `effectKey` to the receiver and notifies the parent process. It never sends a response.
 */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import express from "express";
import { idempotent, type OnceAttempt } from "../../../src/sdk/http/express.ts";
import { connect } from "../../../src/sdk/index.ts";

const [, , store, receiver = ""] = process.argv;
const q = await connect(store);
const payments = q.once("payments", { keepMs: 86_400_000, onUnknown: "rerun", claimMs: 1_000 });
const app = express();
app.use(express.json());
app.post("/payments", idempotent(payments, { scope: () => "ann" }), async (_req, res) => {
  const { effectKey } = res.locals["once"] as OnceAttempt;
  await fetch(receiver, { method: "POST", headers: { "idempotency-key": effectKey } });
  process.send?.("charged");
});
const server = createServer(app).listen(0, "127.0.0.1", () => {
  process.send?.(`http://127.0.0.1:${(server.address() as AddressInfo).port}/payments`);
});
