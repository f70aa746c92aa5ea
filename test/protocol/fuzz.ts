/**
 * Sends requests that are generated from the schemas, valid and mutated, as a user of one namespace
 * and as a user who may only read.
 */
import assert from "node:assert/strict";
import type { Bytes } from "../../src/base/bytes.ts";
import { prng } from "../../src/base/prng.ts";
import { deadlineTime } from "../../src/contract/deadline.ts";
import { OPEN_END } from "../../src/contract/requests.ts";
import { calls } from "../../src/protocol/calls.ts";
import { inputSchema } from "../../src/protocol/json-schema.ts";
import { problemSchema } from "../../src/protocol/problem-schema.ts";
import { queries } from "../../src/protocol/queries.ts";
import type { Quorate } from "../../src/sdk/index.ts";
import { SAMPLES } from "../mechanisms/tables.ts";
import { SEED } from "../support/effort.ts";
import { until } from "../support/until.ts";
import { Generator } from "./generate.ts";
import type { Caller, Reply, Secured } from "./secured.ts";

/** Only the objects that no caller may see have this in their name. */
const SECRET = "top-secret";
const AT_ONCE = 8;
/** Longer than a run, and shorter than a topic keeps the record of an idle producer. */
const QUIET_MS = 480_000;

const ROUTES = [
  ...calls.map(({ kind, name, body, method }) => {
    return {
      path: `${kind}/${name}`,
      schema: inputSchema(body),
      result: method.result,
      isPost: true,
    };
  }),
  ...Object.entries(queries).map(([path, { input, result }]) => {
    return { path, schema: inputSchema(input), result, isPost: false };
  }),
];

/** Returns how many requests got each status. */
export async function fuzz(secured: Secured, count: number): Promise<Record<number, number>> {
  const { q, writer, reader, bugs } = secured;
  for (const [on, name] of [
    [q, SECRET],
    [q.namespace("acme2"), SECRET],
    [q.namespace("shop"), "sample"],
  ] as const)
    for (const [kind, sample] of Object.entries(SAMPLES))
      if (kind === "schedule")
        await on.schedule(name, { at: new Date("2999-01-01") }).addTo("later", 1);
      else await sample.write(on, name);
  // A new schedule plans its first run in a deadline. After that, no key may change by itself.
  const before = await until(
    async () => {
      const keys = await othersKeys(q);
      return (
        !keys.some(
          (key) => key.startsWith("due/") && deadlineTime(key as Bytes) < Date.now() + QUIET_MS,
        ) && keys
      );
    },
    () => "the deadlines of the samples to fire",
  );
  const random = prng(SEED);
  const generator = new Generator(random);
  const statuses: Record<number, number> = {};
  const wrong = new Map<string, string>();

  const sendOne = async (caller: Caller): Promise<void> => {
    const { path, schema, result, isPost } = random.pick(ROUTES);
    const valid = generator.value(schema);
    const input = withShortWaits(random.chance(1, 3) ? generator.mutate(valid) : valid);
    const query = new URLSearchParams(
      isPost ? {} : (Object.fromEntries(Object.entries(input ?? {})) as never),
    );
    if (random.chance(1, 10))
      query.append("namespace", random.pick(["..", "../acme2", "", "shop"]));
    const headers = random.chance(1, 10) ? { "idempotency-key": `k${random.below(count)}` } : {};
    const target = `${path}?${query.toString().slice(0, 8_000)}`;
    const reply = await (isPost ? caller.post(target, input, { headers }) : caller.send(target));
    statuses[reply.status] = (statuses[reply.status] ?? 0) + 1;
    if (reply.status === 200) generator.learn(reply.body);
    const fits = (reply.status === 200 ? result : problemSchema).safeParse(reply.body).success;
    const problem = fits ? problemOf(reply) : "does not match its schema";
    const request = `${target} ${JSON.stringify(input)}`.slice(0, 400);
    if (problem !== undefined)
      wrong.set(`${path} ${problem}`, `${request} → ${reply.text.slice(0, 500)}`);
  };
  let sent = 0;
  const work = async (): Promise<void> => {
    while (sent++ < count) await sendOne(random.chance(1, 4) ? reader : writer);
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));

  assert.deepEqual([...new Set(bugs)], []);
  assert.deepEqual(Object.fromEntries(wrong), {});
  assert.deepEqual(await othersKeys(q), before);
  assert.equal(({} as { polluted?: unknown }).polluted, undefined);
  return statuses;
}

function problemOf({ status, text }: Reply): string | undefined {
  if (status >= 500) return `has status ${status}`;
  return text.includes(SECRET) ? "shows another namespace" : undefined;
}

/** A valid wait could last a minute. */
function withShortWaits(input: unknown): unknown {
  const { waitMs } = (input ?? {}) as { waitMs?: unknown };
  const isLong = typeof waitMs === "number" && waitMs > 10 && waitMs <= 60_000;
  return isLong ? { ...(input as object), waitMs: 10 } : input;
}

/** Returns the keys and revisions outside the writer's namespace and its deadlines. */
async function othersKeys(q: Quorate): Promise<readonly string[]> {
  const { kvs } = await q.commitment.keyspace.call({ kind: "range", key: OPEN_END, end: OPEN_END });
  const isWriters = (text: string): boolean => /^(due\/.*)?ns\/acme\//s.test(text);
  return kvs
    .filter(({ key }) => !isWriters(key))
    .map(({ key, modRevision }) => `${key} ${modRevision}`);
}
