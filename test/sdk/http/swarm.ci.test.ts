/**
 * Runs random applications with and without `idempotent`. The first response and the replay must
 * equal the plain response.
 */
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { connect } from "../../../src/sdk/index.ts";
import type { SwarmBackend } from "../../mechanisms/swarm/backends.ts";
import type { Draw } from "../../mechanisms/swarm/draw.ts";
import { runSeeds } from "../../mechanisms/swarm/swarm.ts";
import type { World } from "../../mechanisms/swarm/world.ts";
import { listen } from "./servers.ts";
import { type App, FRAMEWORKS, HANDLERS, type Kind, MIDDLEWARE } from "./swarm-apps.ts";

/** Sockets need real time. */
const MEMORY: SwarmBackend = {
  name: "memory:",
  skip: false,
  longestMs: 0,
  atOnce: 1,
  start: () =>
    Promise.resolve({
      stop: () => Promise.resolve(),
      open: async () => {
        const q = await connect("memory:");
        const close = (): Promise<void> => q.close();
        return {
          ...{
            q,
            stallMs: () => 0,
            slackMs: 2_000,
            transaction: undefined,
            now: Date.now,
            sleep,
            close,
          },
          connect: () => Promise.resolve({ q, close }),
          runUntil: async (work) => void (await work),
        };
      },
    }),
};

const BODIES = {
  none: () => ({}),
  json: () => ({ body: '{"cents":42}', headers: { "content-type": "application/json" } }),
  form: () => ({ body: new URLSearchParams({ cents: "42" }) }),
  multipart: () => {
    const body = new FormData();
    body.set("cents", "42");
    body.set("receipt", new Blob(["paid"]), "receipt.txt");
    return { body };
  },
} satisfies Record<string, () => RequestInit>;

interface Program {
  readonly options: { readonly handler?: App["handler"]; readonly body?: keyof typeof BODIES };
  readonly steps: readonly { readonly use: Kind; readonly side: "before" | "after" }[];
}

function generate(draw: Draw<Kind>): Program {
  const body = draw.pick(["none", "json", "form", "multipart"] as const);
  const steps = MIDDLEWARE.filter((use) => draw.has(use))
    .map((use) => ({ use, side: draw.pick(["before", "after"] as const), at: draw.below(100) }))
    .toSorted((a, b) => a.at - b.at)
    .map(({ use, side }) => ({ use, side }));
  return { options: { handler: draw.pick(HANDLERS), body }, steps };
}

interface Seen {
  /** 0 if the response was cut short. */
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

// "`Date`, `RateLimit` and the headers of the connection belong to one response, and are not replayed.
// A response may have `Content-Length` in place of chunks, or the reverse."
const OF_TRANSPORT = ["date", "connection", "keep-alive", "transfer-encoding", "content-length"];
// "Headers such as `Set-Cookie`, `Authorization` and `X-Auth-Token` are neither stored nor replayed."
const NOT_REPLAYED = ["set-cookie", "ratelimit"];

function without(seen: Seen, names: readonly string[]): Seen {
  const kept = Object.entries(seen.headers).filter(([name]) => !names.includes(name));
  return { ...seen, headers: Object.fromEntries(kept) };
}

/** "`Access-Control-Expose-Headers` names the headers of Quorate's middleware". The other names must stay. */
function withoutOwnExposed(all: Seen["headers"]): Seen["headers"] {
  const { "access-control-expose-headers": exposed = "", ...headers } = all;
  const names = exposed.split(", ").filter((name) => !name.startsWith("idempotent-"));
  return { ...headers, "access-control-expose-headers": names.join(", ") };
}

async function send(url: string, init: RequestInit): Promise<Seen> {
  try {
    const sent = { ...(init.headers as object), "idempotency-key": "k" };
    const response = await fetch(url, {
      ...init,
      method: "POST",
      headers: sent,
      redirect: "manual",
    });
    const body = Buffer.from(await response.arrayBuffer()).toString("latin1");
    const headers = withoutOwnExposed(Object.fromEntries(response.headers));
    return without({ status: response.status, headers, body }, OF_TRANSPORT);
  } catch {
    return { status: 0, headers: {}, body: "" };
  }
}

for (const [name, serve] of Object.entries(FRAMEWORKS)) {
  const run = async (world: World, { options, steps }: Program): Promise<void> => {
    const { handler = "json", body = "none" } = options;
    const on = (side: string): Kind[] =>
      steps.flatMap((step) => (step.side === side ? step.use : []));
    let runs = 0;
    const app = { before: on("before"), after: on("after"), handler };
    const once = world.q.once("o", { keepMs: 60_000, onUnknown: "rerun", inFlight: "reject" });
    await using bare = await listen(await serve({ ...app, once: undefined, onRun: () => {} }));
    await using keyed = await listen(await serve({ ...app, once, onRun: () => runs++ }));
    const same = (promise: string, seen: Seen, wanted: Seen): void =>
      world.check(promise, isDeepStrictEqual(seen, wanted), () => JSON.stringify({ seen, wanted }));
    let plain = await send(bare.url, BODIES[body]());
    // "The response gets the header `Idempotent-Outcome: unknown`."
    if (plain.status >= 500)
      plain = { ...plain, headers: { ...plain.headers, "idempotent-outcome": "unknown" } };
    same("first-is-plain", await send(keyed.url, BODIES[body]()), plain);
    let again = plain;
    // "A streamed response can reach the client before it is stored."
    const isStreamed = handler === "stream" || handler === "throw-after-chunk";
    const hasEnded = async (): Promise<boolean> =>
      (again = await send(keyed.url, BODIES[body]())).status !== 409 || !isStreamed;
    world.check("key-is-released", await world.until(hasEnded, 0), () => again.body);
    // "After a thrown error, a 5xx, a 408 or a 429, `onUnknown` applies."
    const hasFailed = plain.status === 0 || plain.status >= 500;
    const replay = { ...plain, headers: { ...plain.headers, "idempotent-replayed": "true" } };
    if (hasFailed) same("rerun-is-plain", again, plain);
    else same("replay-is-plain", without(again, NOT_REPLAYED), without(replay, NOT_REPLAYED));
    world.check("runs-once", runs === (hasFailed ? 2 : 1), () => `${runs} runs`);
    // "Only `forget()` releases the key."
    const { attempt } = (await once.get("ann/k")) ?? {};
    world.check("key-is-kept", attempt === runs, () => `attempt ${attempt} after ${runs} runs`);
  };
  test(`[HTT-4] [HTT-9] with other middleware, the response and its replay are as without keys: ${name}`, async (t) =>
    t.diagnostic(await runSeeds({ features: MIDDLEWARE, generate, run }, MEMORY)));
}
