/** One process of the service. It accepts documents, reports their progress, and runs workers. */
import { join } from "node:path";
import express, { type ErrorRequestHandler } from "express";
import { connect } from "quorate";
import { Upload } from "./protocol.ts";
import { startWorkers, Summaries } from "./work.ts";

const FOLDER = join(import.meta.dirname, "../../../examples/summaries");

const q = await connect();
const summaries = q.saga(Summaries);
startWorkers(q);

const app = express();
app.get("/", (_request, response) => response.sendFile("page.html", { root: FOLDER }));

app.post("/documents", express.json(), async (request, response) => {
  const upload = Upload.safeParse(request.body).data;
  if (upload === undefined) return void response.sendStatus(400);
  // The condition keeps a repeated request from opening a closed status again.
  await q.kv.put(["status", upload.id], "open", { ifRevision: 0 });
  await summaries.start(upload, { id: upload.id });
  response.sendStatus(202);
});

app.get("/documents/:id/status", async (request, response) => {
  const status = await q.kv.get(["status", request.params.id]);
  if (status === undefined) response.sendStatus(404);
  else response.type("text").send(status.value);
});

app.get("/documents/:id/events", async (request, response) => {
  const closed = new AbortController();
  response.on("close", () => closed.abort());
  response.writeHead(200, { "content-type": "text/event-stream", "cache-control": "no-store" });
  for await (const run of summaries.follow(request.params.id, { signal: closed.signal })) {
    const items = run.steps.find(({ name }) => name === "summarize")?.items;
    const report = run.steps.find(({ name }) => name === "report")?.result;
    const progress = { why: run.why, done: items?.states.done, count: items?.count, report };
    response.write(`data: ${JSON.stringify(progress)}\n\n`);
  }
  // Without this event, the browser would connect again.
  response.end("event: end\ndata:\n\n");
});

/** Every request is safe to repeat, so after any error the client sends it again. */
const askToRepeat: ErrorRequestHandler = (_error, _request, response, _next) => {
  if (response.headersSent) response.end();
  else response.sendStatus(503);
};
app.use(askToRepeat);
app.listen(Number(process.env["PORT"]), "127.0.0.1").on("listening", () => console.log("ready"));
