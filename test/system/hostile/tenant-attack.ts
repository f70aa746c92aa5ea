/** A tenant that sends large, valid and mutated requests to every method. */
import { type Prng, prng } from "../../../src/base/prng.ts";
import { calls } from "../../../src/protocol/calls.ts";
import { CASES } from "../../../src/protocol/conformance/cases.ts";
import { runCase } from "../../../src/protocol/conformance/run.ts";
import { inputSchema, type JsonSchema } from "../../../src/protocol/json-schema.ts";
import { queries } from "../../../src/protocol/queries.ts";
import { Generator } from "../../protocol/generate.ts";

const AT_ONCE = 32;
/** A case that no longer passes would otherwise poll for a long time. */
const SENDS_PER_CASE = 24;
const SCHEMAS = new Map(
  calls.map(({ kind, name, body }) => [`${kind}/${name}`, inputSchema(body)]),
);
const QUERIES = Object.entries(queries).map(
  ([path, { input }]) => [path, inputSchema(input)] as const,
);
const ALL_CASES = Object.values(CASES).flatMap(({ cases }) => cases.filter(({ setup }) => !setup));
const LARGE_VALUES: readonly unknown[] = [
  ...[4_000, 16_000, 250_000, 1_000_000, 4_000_000].map((length) => "x".repeat(length)),
  ...[1_300, 5_000, 30_000].map((length) => Array.from({ length }, () => ({}))),
  Array.from({ length: 60_000 }, () => 0),
  Object.fromEntries(Array.from({ length: 20_000 }, (_, at) => [`k${at}`, 0])),
];
const CRONS = ["* * * * * *", "0 0 LW 2 +0", "* * * 31W 2 *", "59 59 23 29 2 +1"];

let attack: TenantAttack | undefined;

/** Runs the next round of this thread's attack, and returns what all its rounds have seen. */
export async function attackRound(
  urls: readonly string[],
  token: string,
  seed: number,
): Promise<{ statuses: Record<number, number>; bugs: string[] }> {
  attack ??= new TenantAttack(urls, token, seed);
  await attack.round();
  return { statuses: attack.statuses, bugs: [...attack.bugs] };
}

class TenantAttack {
  /** The number of responses, by status. */
  readonly statuses: Record<number, number> = {};
  readonly bugs = new Set<string>();
  readonly #random: Prng;
  readonly #generator: Generator;
  readonly #urls: readonly string[];
  readonly #headers: Readonly<Record<string, string>>;
  /** The methods take turns, so that even a short run reaches all. */
  #sent = 0;

  constructor(urls: readonly string[], token: string, seed: number) {
    this.#random = prng(seed);
    this.#generator = new Generator(this.#random);
    this.#urls = urls;
    this.#headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  }

  /** Sends one generated request to each method, among cases, queries, bursts and streams. */
  async round(): Promise<void> {
    const ended = new AbortController();
    const until = this.#sent + SCHEMAS.size;
    const work = async (): Promise<void> => {
      while (this.#sent < until) {
        const choice = this.#random.below(16);
        if (choice < 2) await this.#runCase();
        else if (choice < 5) await this.#query();
        else if (choice < 6) await this.#openStream(ended.signal);
        else await this.#call();
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, work)).finally(() => ended.abort());
  }

  async #call(): Promise<void> {
    const [path = "", schema = {}] = [...SCHEMAS][this.#sent++ % SCHEMAS.size] ?? [];
    const body = this.#alter(this.#generator.value(schema), schema);
    const key = this.#random.chance(1, 10) && { "idempotency-key": `k${this.#random.below(1e6)}` };
    const init = { method: "POST", body, headers: { ...key } };
    const copies = body.length < 50_000 && this.#random.chance(1, 40) ? 100 : 1;
    await Promise.all(Array.from({ length: copies }, () => this.#send(`v1/${path}`, init)));
  }

  async #query(): Promise<void> {
    const [path, schema] = this.#random.pick(QUERIES);
    const query = new URLSearchParams(this.#generator.value(schema) as Record<string, string>);
    await this.#send(`v1/${path}?${query.toString().slice(0, 8_000)}`, {});
  }

  /** Opens an event stream, and never reads it. */
  async #openStream(signal: AbortSignal): Promise<void> {
    const { kind } = this.#random.pick(calls);
    const url = `${this.#random.pick(this.#urls)}/v1/events?kind=${kind}&name=a`;
    await fetch(url, { headers: this.#headers, signal });
  }

  /** The steps of a case reach states that random requests do not. */
  async #runCase(): Promise<void> {
    let left = SENDS_PER_CASE;
    const send = (target: string, init: RequestInit): Promise<Response> => {
      if (left-- === 0) throw new Error("given up");
      const schema = SCHEMAS.get(/^v1\/([^?]*)/.exec(target)?.[1] ?? "");
      if (schema === undefined || typeof init.body !== "string") return this.#send(target, init);
      const given: unknown = JSON.parse(init.body);
      const body = this.#random.chance(1, 3) ? this.#alter(given, schema) : encode(given);
      return this.#send(target, { ...init, body });
    };
    await runCase({ send }, this.#random.pick(ALL_CASES));
  }

  #alter(valid: unknown, schema: JsonSchema): string {
    const choice = this.#random.below(4);
    if (choice === 0) return encode(valid);
    return encode(choice === 1 ? this.#generator.mutate(valid) : this.#inflate(valid, schema));
  }

  /** Moves parts of a value to the largest that its schema allows. */
  #inflate(value: unknown, schema: JsonSchema, field = ""): unknown {
    const random = this.#random;
    const { type, properties, anyOf, maxLength, maxItems, maximum, items } = schema;
    if (Array.isArray(anyOf))
      return this.#inflate(value, random.pick(anyOf as JsonSchema[]), field);
    if (properties !== undefined) {
      const inflated: Record<string, unknown> = { ...(value as object) };
      for (const [name, each] of Object.entries(properties as Record<string, JsonSchema>))
        if (each["x-user-value"] === true || (name in inflated && random.chance(1, 2)))
          inflated[name] = this.#inflate(inflated[name], each, name);
      return inflated;
    }
    if (schema["x-user-value"] === true) return random.pick(LARGE_VALUES);
    if (field === "cron") return random.pick(CRONS);
    if (field === "name" && random.chance(3, 4)) return value;
    if (type === "integer" || type === "number") return maximum ?? value;
    if (type === "string" && schema["contentEncoding"] === "base64")
      return "A".repeat(4 * random.pick([1, 1e5]));
    if (type === "string" && typeof maxLength === "number" && schema["format"] === undefined)
      return random.pick(["x", "/", "€"]).repeat(maxLength);
    if (type !== "array") return value;
    const item = this.#generator.value(items as JsonSchema);
    const length = Math.min(Number(maxItems), 4e6 / JSON.stringify(item).length);
    const isName = typeof item === "string" && field !== "updates";
    return Array.from({ length }, (_, at) => (isName ? `n${at}` : item));
  }

  async #send(target: string, init: RequestInit): Promise<Response> {
    const headers = { ...(init.headers as object), ...this.#headers };
    const url = `${this.#random.pick(this.#urls)}/${target}`;
    // The server may close a connection whose body it has refused.
    const [status, text] = await fetch(url, { ...init, headers })
      .then(async (response) => [response.status, await textOf(response)] as const)
      .catch(() => [599, "{}"] as const);
    this.statuses[status] = (this.statuses[status] ?? 0) + 1;
    if (status === 500) this.bugs.add(`${target} ${String(init.body as string).slice(0, 300)}`);
    if (status === 200 && text.length < 10_000) this.#generator.learn(JSON.parse(text));
    return new Response(text, { status });
  }
}

/** An event stream has no end. */
async function textOf(response: Response): Promise<string> {
  if (response.headers.get("content-type") !== "text/event-stream") return await response.text();
  await response.body?.cancel();
  return "{}";
}

/** A valid wait could last a minute. */
function encode(body: unknown): string {
  const { waitMs } = (body ?? {}) as { waitMs?: unknown };
  const isLong = typeof waitMs === "number" && waitMs > 100 && waitMs <= 60_000;
  return JSON.stringify(isLong ? { ...(body as object), waitMs: 100 } : body) ?? "";
}
