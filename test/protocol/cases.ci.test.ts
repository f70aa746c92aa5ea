import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { TRAFFIC } from "../../src/protocol/action-log.ts";
import { calls } from "../../src/protocol/calls.ts";
import { CASES, type Step } from "../../src/protocol/conformance/cases.ts";
import { runCase } from "../../src/protocol/conformance/run.ts";
import { protocolHandler } from "../../src/protocol/index.ts";
import { type JsonSchema, resultSchema } from "../../src/protocol/json-schema.ts";
import { connect } from "../../src/sdk/index.ts";

const actions: string[] = [];
const logger = { warn: () => {}, info: (line: string) => actions.push(line) };
const store = await connect("memory:", { strict: true, logger });
after(() => store.close());
const q = store.namespace("tenant");
const handler = protocolHandler(store, {
  authorize: () => ({ access: "write", namespace: "tenant" }),
});
const send = (path: string, init: RequestInit): Promise<Response> =>
  handler.fetch(new Request(`http://localhost/${path}`, init));

describe("the conformance cases", { concurrency: 8 }, () => {
  for (const [kind, { cases }] of Object.entries(CASES))
    for (const each of cases)
      test(`[PRO-1] ${kind}: ${each.title}`, async () => {
        assert.deepEqual(await runCase({ send, q, isStrict: true }, each), { is: "passed" });
      });
});

test("[HIS-50] the cases above have logged each administrative method, and no other", () => {
  const wrong = calls.filter(({ kind, name, method }) => {
    const isLogged = actions.some((line) => line.includes(`action=${name} object="${kind} `));
    return isLogged !== (method.access === "write" && !TRAFFIC[kind]?.includes(name));
  });
  assert.deepEqual(
    wrong.map(({ kind, name }) => `${kind}/${name}`),
    [],
  );
});

test("[PRO-2] every method has a case for success and for each reason", () => {
  const covered = new Set(
    Object.values(CASES).flatMap(({ cases }) =>
      cases.flatMap(({ steps }) => steps.map((step) => outcomeOf(step, steps))),
    ),
  );
  const needed = calls.flatMap(({ kind, name, method }) =>
    ["ok", ...reasonsOf(resultSchema(method.result))].map((each) => `${kind}/${name} ${each}`),
  );
  assert.deepEqual(
    needed.filter((each) => !covered.has(each)),
    [],
  );
});

/** Returns the method and the outcome that a step expects, such as `lock/lease held`. */
function outcomeOf(step: Step, steps: readonly Step[]): string {
  const { post } = steps.find(({ background }) => background && background === step.await) ?? step;
  const { ok, reason } = (step.expect ?? {}) as { ok?: boolean; reason?: string };
  return `${post} ${ok === true ? "ok" : reason}`;
}

function reasonsOf(schema: JsonSchema): readonly string[] {
  const variants = (schema["anyOf"] ?? schema["oneOf"]) as JsonSchema[] | undefined;
  if (variants !== undefined) return variants.flatMap(reasonsOf);
  const { ok, reason } = schema["properties"] as Record<string, JsonSchema | undefined>;
  if (ok?.["const"] === true) return [];
  return (reason?.["enum"] as string[] | undefined) ?? [String(reason?.["const"])];
}
