/** The background work of the service: a saga for each document, and two queues. */
import { define, JobError, type Quorate, Snooze, steps } from "quorate";
import { CALLS_PER_SECOND, Completion, type Upload, type Webhook } from "./protocol.ts";

const { MODEL = "", ENDPOINTS = "", UNSAFE } = process.env;
const IS_SAFE = UNSAFE === undefined;

/** The claim is short, so that the work of a killed process soon continues. */
const POLICY = { claimMs: 2_000, retry: { attempts: Infinity, minMs: 100, maxMs: 1_000 } };
const ESTIMATED_TOKENS = 100;
const ENDPOINT_PAUSE_MS = 500;

export const Summaries = define.saga<Upload>("summaries", {
  ...POLICY,
  tenant: ({ customer }) => customer,
});
const Reports = define.queue<readonly string[], string>("reports", POLICY);
const Webhooks = define.queue<Webhook>("webhooks", {
  ...POLICY,
  timeoutMs: 5_000,
  key: IS_SAFE ? ({ customer }) => customer : undefined,
});

async function summarize(
  q: Quorate,
  { id, customer }: Upload,
  chunk: string,
  signal: AbortSignal,
): Promise<string> {
  const budget = q.limit("tokens", { rate: "200/s", onOutage: "closed" });
  const reservation = await budget.reserve(customer, { cost: ESTIMATED_TOKENS, signal });
  if (!reservation.ok)
    throw new Snooze({ delayMs: reservation.retryAfterMs, reason: reservation.why });

  const body = JSON.stringify({ document: id, chunk });
  const response = await fetch(MODEL, { method: "POST", body, signal });
  if (!response.ok) await reservation.cancel();
  if (response.status === 429) {
    const delayMs = Number(response.headers.get("retry-after")) * 1_000;
    throw new Snooze({ delayMs, pause: "queue", reason: "the model responded with 429" });
  }
  if (response.status === 422) throw new JobError("the model refuses the text", { retry: false });
  if (!response.ok) throw new Error(`the model responded with ${response.status}`);

  const { summary, tokens } = Completion.parse(await response.json());
  await reservation.settle(tokens);
  return summary;
}

async function deliver(webhook: Webhook, signal: AbortSignal): Promise<void> {
  const request = { method: "POST", body: JSON.stringify(webhook), signal };
  const response = await fetch(`${ENDPOINTS}/${webhook.customer}`, request).catch(() => undefined);
  if (response?.ok === true) return;
  throw new Snooze({ delayMs: ENDPOINT_PAUSE_MS, pause: "key", reason: "the endpoint is down" });
}

export function startWorkers(q: Quorate): void {
  const webhooks = q.queue(Webhooks);
  async function notify({ id, customer }: Upload, event: Webhook["event"]): Promise<void> {
    await webhooks.add({ customer, document: id, event }, { id: `${id}/${event}` });
  }

  const summary = steps(Summaries)
    .step("announce", { run: ({ input }) => notify(input, "started") })
    .each("summarize", {
      items: ({ input }) => input.text.split("\n\n"),
      rate: IS_SAFE ? `${CALLS_PER_SECOND}/s` : undefined,
      run: ({ input, item, signal }) => summarize(q, input, item, signal),
    })
    .job("report", { queue: Reports, payload: ({ results }) => results.summarize })
    .onEnd(async ({ input, state }) => {
      const status = state === "done" ? "done" : "failed";
      await notify(input, status);
      await q.kv.put(["status", input.id], status);
    });

  // The model refuses some texts, and the backend is killed. The history of a run has its errors.
  const options = { concurrency: 16, onError: (): void => {} };
  q.saga(Summaries).work(summary, options);
  q.queue(Reports).work(({ payload }) => payload.map((line) => `- ${line}`).join("\n"), options);
  webhooks.work(({ payload, signal }) => deliver(payload, signal), options);
}
