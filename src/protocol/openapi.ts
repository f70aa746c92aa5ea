/** `GET /v1/openapi.json`: the protocol as an OpenAPI 3.1 document. */
import * as z from "zod";
import { apis } from "../mechanisms/apis.ts";
import { type Call, calls } from "./calls.ts";
import { checkInput, checkResult } from "./check.ts";
import { descriptionSchema } from "./describe.ts";
import { eventsInput } from "./events.ts";
import { claimFieldOf } from "./idempotency.ts";
import { inputSchema, type JsonSchema, resultSchema } from "./json-schema.ts";
import { loginInput, loginResult } from "./login.ts";
import { problemSchema } from "./problem-schema.ts";
import { queries } from "./queries.ts";

const NAMESPACE = { $ref: "#/components/parameters/namespace" };
const TRACEPARENT = { $ref: "#/components/parameters/traceparent" };
const IDEMPOTENCY_KEY = { $ref: "#/components/parameters/idempotencyKey" };
const PROBLEM = { $ref: "#/components/responses/problem" };
const ERRORS = { "4XX": PROBLEM, "5XX": PROBLEM };

const PARAMETERS = {
  namespace: {
    name: "namespace",
    in: "query",
    description: "A namespace inside the caller's own. Repeat it for nested namespaces.",
    schema: inputSchema(z.array(z.string().min(1))),
  },
  traceparent: {
    name: "traceparent",
    in: "header",
    description: "A W3C trace context. It is stored with each new job, message, run or event.",
    schema: inputSchema(z.string()),
  },
  idempotencyKey: {
    name: "Idempotency-Key",
    in: "header",
    description:
      "For 24 hours, a repetition gets the first result and has no second effect. Claims and leases state a shorter time.",
    schema: inputSchema(z.string().min(1).max(255)),
  },
};

export function openApiDocument(): object {
  const schemas: Record<string, JsonSchema> = {};
  const content = (title: string, schema: JsonSchema, type = "application/json"): object => ({
    [type]: { schema: forGenerators({ ...schema, title }, schemas) },
  });
  const operation = (operationId: string, tag: string, summary: string, result: z.ZodType) => {
    const body = content(`${operationId}-result`, resultSchema(result));
    const responses = { 200: { description: "The result.", content: body }, ...ERRORS };
    return { operationId, tags: [tag], summary, responses };
  };
  const requestBody = (operationId: string, input: z.ZodType): object => ({
    required: true,
    content: content(`${operationId}-input`, inputSchema(input)),
  });
  const post = ({ kind, name, method, body }: Call): object => {
    const id = camelCase(`${kind}-${name}`);
    const field = claimFieldOf(method);
    const kept = field && ` Its Idempotency-Key lasts 2 minutes, or ${field} if that is longer.`;
    return {
      ...operation(id, kind, method.summary, method.result),
      description: `Needs ${method.access} access. Cost: ${method.cost}.${kept ?? ""}`,
      parameters:
        method.access === "write" ? [NAMESPACE, IDEMPOTENCY_KEY, TRACEPARENT] : [NAMESPACE],
      requestBody: requestBody(id, body),
    };
  };
  const paths: Record<string, object> = {
    "/v1": { get: operation("describe", "store", "Describe this server", descriptionSchema) },
    "/v1/events": { get: EVENTS },
    "/v1/check": {
      post: {
        ...operation("check", "store", "Tell whether a call would be refused", checkResult),
        parameters: [NAMESPACE],
        requestBody: requestBody("check", checkInput),
      },
    },
    "/v1/login": {
      post: {
        ...operation("login", "store", "Get a token from a server that has users", loginResult),
        security: [],
        requestBody: requestBody("login", loginInput),
      },
    },
  };
  for (const [path, { summary, input, result }] of Object.entries(queries)) {
    const tag = apis.some(({ descriptor }) => descriptor.name === path) ? path : "store";
    const get = operation(camelCase(`get-${path}`), tag, summary, result);
    paths[`/v1/${path}`] = { get: { ...get, parameters: parametersOf(input) } };
  }
  for (const call of calls) paths[`/v1/${call.kind}/${call.name}`] = { post: post(call) };
  const problem = {
    description: "An error. `outcome` says whether the request may have had an effect.",
    content: content("problem", resultSchema(problemSchema), "application/problem+json"),
  };
  const securitySchemes = { token: { type: "http", scheme: "bearer" } };
  const components = { schemas, parameters: PARAMETERS, responses: { problem }, securitySchemes };
  return { ...HEAD, paths, components };
}

/**
 * Adapts a schema for code generators. Each schema with a title moves into `named`. Each default
 * moves into the description, because generators treat a field with a default as required.
 */
function forGenerators(schema: JsonSchema, named: Record<string, JsonSchema>): unknown {
  return JSON.parse(JSON.stringify(schema), (key, node: JsonSchema | null) => {
    // The keys of `properties` are the names of fields, not keywords.
    if (key === "properties" || typeof node !== "object" || node === null || Array.isArray(node))
      return node;
    const { title, default: fallback, ...rest } = node;
    if (fallback !== undefined)
      rest["description"] = [rest["description"], `default ${JSON.stringify(fallback)}`]
        .filter(Boolean)
        .join("; ");
    if (typeof title !== "string") return rest;
    const name = camelCase(`-${title}`);
    named[name] = rest;
    return { $ref: `#/components/schemas/${name}` };
  });
}

const HEAD = {
  openapi: "3.1.0",
  info: {
    title: "Quorate protocol",
    version: "1",
    description: "Locks, queues, sagas, rate limits and other coordination over HTTP and JSON.",
    license: { name: "Apache-2.0", identifier: "Apache-2.0" },
  },
  // The URL is relative to this document, so it holds under any prefix.
  servers: [{ url: ".." }],
  security: [{ token: [] }, {}],
  tags: [
    { name: "store", description: "The server, and the objects of all kinds" },
    ...apis.map(({ descriptor: { name, summary, guarantee } }) => ({
      name,
      description: `${summary}. Guarantee: ${guarantee}.`,
    })),
  ],
};

const EVENTS = {
  operationId: "events",
  tags: ["store"],
  summary: "Follow one object",
  parameters: [
    ...parametersOf(eventsInput),
    { name: "Last-Event-ID", in: "header", schema: { type: "string" } },
  ],
  responses: {
    200: {
      description:
        "Each event `state` has the explanation, or null. The event `end` has a problem, and is the last.",
      content: { "text/event-stream": { schema: { type: "string" } } },
    },
    ...ERRORS,
  },
};

function parametersOf(input: z.ZodObject): readonly object[] {
  const own = Object.entries<z.ZodType>(input.shape).map(([name, field]) => {
    const { description, ...schema } = inputSchema(field);
    const required = !field.safeParse(undefined).success;
    return { name, in: "query", required, description, schema };
  });
  return [...own, NAMESPACE];
}

function camelCase(words: string): string {
  return words.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
}
