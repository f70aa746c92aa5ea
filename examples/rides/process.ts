/**
 * The stateless service behind the rider and driver apps. The runner restarts it after each kill.
 */
import express from "express";
import { connect, QuorateError } from "quorate";
import { readThenWrite, type Rides } from "./read-then-write.ts";

/** Real drivers would need 15 seconds to respond. The simulated drivers are faster. */
const RESPOND_MS = 1_500;
/** If a driver neither completes nor extends a ride in this time, it goes to the next driver. */
const HOLD_MS = 1_800_000;

const { PORT, UNSAFE } = process.env;
const q = await connect();
const rides: Rides = UNSAFE === undefined ? q.dispatch("rides") : readThenWrite(q.kv);

/** Returns a signal that aborts when the client disconnects. */
function abortOnClose(response: express.Response): AbortSignal {
  const open = new AbortController();
  response.once("close", () => open.abort());
  return open.signal;
}

const app = express();
app.use(express.json());

// A repeated request gets the result of the original search, on any process.
app.post("/rides/:ride", async ({ params, body }, response) => {
  const { nearest } = body as { readonly nearest: readonly string[] };
  const signal = abortOnClose(response);
  const search = { to: nearest, respondMs: RESPOND_MS, holdMs: HOLD_MS, signal };
  response.json(await rides.offer(params.ride, search));
});

// This long poll responds with the next offer, or with the ride that the driver has already
// accepted. A real application takes the driver from the session, not from the path.
app.post("/drivers/:driver/next", async ({ params }, response) => {
  for await (const { job, id, accepted } of rides.offersFor(params.driver, {
    signal: abortOnClose(response),
  })) {
    response.json({ job, id, accepted });
    break;
  }
});

for (const action of ["accept", "decline", "complete"] as const)
  app.post(`/drivers/:driver/${action}`, async ({ params, body }, response) => {
    const { job, id } = body as { readonly job: string; readonly id: string };
    response.json(await rides[action](job, params.driver, { offerId: id }));
  });

// Every call is idempotent, so the apps can retry without knowing whether a failed call took
// effect.
const unavailable: express.ErrorRequestHandler = (error, _request, response, next) => {
  if (QuorateError.is(error)) response.status(503).send(error.message);
  else next(error);
};
app.use(unavailable);
app.listen(Number(PORT), "127.0.0.1").on("listening", () => console.log("ready"));
