/** Simulates customers, and checks what they, the model and the endpoints have seen. */
import { randomInt, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Context, Example, Outside } from "../runner.ts";
import { type Call, OutsideServices, REFUSED_TEXT } from "./outside.ts";
import { CALLS_PER_SECOND, type Upload } from "./protocol.ts";

const CUSTOMERS = ["ann", "bob", "cem", "dee", "eva", "fay", "gus", "hal"];
const REFUSED_SHARE = 0.15;
/** After this timeout a request is sent again, possibly to another process. */
const TIMEOUT_MS = 5_000;
const RETRY_MS = 100;

interface Document extends Upload {
  readonly uploadedAtMs: number;
  readonly expected: "done" | "failed";
  /** The latest status that the customer has read. */
  status: string;
}

/** Sends a request to the service until it succeeds, and returns the whole body. */
async function send({ ports }: Context, path: string, init?: RequestInit): Promise<string> {
  for (; ; await sleep(RETRY_MS)) {
    const url = `http://127.0.0.1:${ports[randomInt(ports.length)]}${path}`;
    const body = await fetch(url, { ...init, signal: AbortSignal.timeout(TIMEOUT_MS) })
      .then((response) => (response.ok ? response.text() : undefined))
      .catch(() => undefined);
    if (body !== undefined) return body;
  }
}

function createDocument(customer: string): Document {
  const chunks = Array.from({ length: randomInt(2, 7) }, (_, at) => `Chapter ${at + 1} is long.`);
  const isRefused = Math.random() < REFUSED_SHARE;
  if (isRefused) chunks.push(REFUSED_TEXT);
  return {
    id: randomUUID(),
    customer,
    text: chunks.join("\n\n"),
    uploadedAtMs: performance.now(),
    expected: isRefused ? "failed" : "done",
    status: "open",
  };
}

/** Uploads a document, follows its events as a browser does, and waits until its status is closed. */
async function submit(context: Context, document: Document): Promise<void> {
  const { id, customer, text } = document;
  await send(context, "/documents", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ id, customer, text }),
  });
  while (!(await send(context, `/documents/${id}/events`)).includes("event: end"))
    await sleep(RETRY_MS);
  while ((document.status = await send(context, `/documents/${id}/status`)) === "open")
    await sleep(RETRY_MS);
}

/** A customer submits one document at a time, so its webhooks have only one correct order. */
function expectedWebhooks(documents: readonly Document[], customer: string): readonly string[] {
  return documents
    .filter((document) => document.customer === customer)
    .flatMap(({ id, expected }) => [`${id} started`, `${id} ${expected}`]);
}

function checkStatuses(documents: readonly Document[]): readonly string[] {
  return documents
    .filter(({ status, expected }) => status !== "open" && status !== expected)
    .map(({ id, status, expected }) => `document ${id} is ${status}, not ${expected}`);
}

function checkOrder(documents: readonly Document[], services: OutsideServices): readonly string[] {
  return CUSTOMERS.flatMap((customer) => {
    const expected = expectedWebhooks(documents, customer);
    const received = [...(services.received.get(customer) ?? [])];
    const at = received.findIndex((webhook, index) => webhook !== expected[index]);
    return at < 0 ? [] : [`${customer} received "${received[at]}" before "${expected[at]}"`];
  });
}

/**
 * The rate limits when calls start, and a paused process can deliver a call much later. But a call
 * never starts before its document's upload. So from each upload on, this counts the calls for that
 * document and for later ones.
 */
function checkRate(documents: readonly Document[], calls: readonly Call[]): readonly string[] {
  const uploadTimes = new Map(documents.map(({ id, uploadedAtMs }) => [id, uploadedAtMs]));
  for (const { uploadedAtMs: fromMs } of documents) {
    const later = calls.filter(({ document }) => (uploadTimes.get(document) ?? 0) >= fromMs);
    for (const [before, { atMs }] of later.entries()) {
      const seconds = Math.ceil((atMs - fromMs) / 1_000);
      if (before >= seconds * CALLS_PER_SECOND)
        return [`the model received ${before + 1} calls within ${seconds} s`];
    }
  }
  return [];
}

function findUnfinished(
  documents: readonly Document[],
  services: OutsideServices,
): readonly string[] {
  const open = documents.filter(({ status }) => status === "open");
  const missing = CUSTOMERS.flatMap((customer) =>
    expectedWebhooks(documents, customer).filter(
      (webhook) => services.received.get(customer)?.has(webhook) !== true,
    ),
  );
  return [
    ...open.map(({ id }) => `document ${id} is open`),
    ...missing.map((webhook) => `the webhook "${webhook}" has not arrived`),
  ];
}

const example: Example = {
  invariant:
    "every document ends with a closed status, every webhook arrives in order, and the model's rate is kept",
  processes: 3,
  async begin(context): Promise<Outside> {
    const services = new OutsideServices();
    const documents: Document[] = [];
    async function submitUntil(stop: AbortSignal, customer: string): Promise<void> {
      while (!stop.aborted) {
        const document = createDocument(customer);
        documents.push(document);
        await submit(context, document);
      }
    }
    return {
      environment: await services.listen(),
      load: async (stop) => {
        console.log(`Summarize a document at http://127.0.0.1:${context.ports[0]}`);
        // Otherwise `checkRate` would allow calls for the time in which the processes start.
        await send(context, "/");
        await Promise.all(CUSTOMERS.map((customer) => submitUntil(stop, customer)));
        while (findUnfinished(documents, services).length > 0) await sleep(RETRY_MS);
      },
      operations: () => documents.filter(({ status }) => status !== "open").length,
      violations: () => [
        ...checkStatuses(documents),
        ...checkOrder(documents, services),
        ...checkRate(documents, services.calls),
      ],
      unfinished: () => findUnfinished(documents, services),
      counts: () => ({ modelCalls: services.calls.length, ...services.counts }),
      end: async () => services.close(),
    };
  },
};

export default example;
