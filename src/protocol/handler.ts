/** The protocol as a handler that users mount in their own application. */
import { fail } from "../base/errors.ts";
import { requireKnownOptions } from "../contract/call-options.ts";
import type { OnCommitment } from "../contract/layer.ts";
import { type Authorize, checkedAuthorize, grantOf } from "./access.ts";
import { type App, createApp, type SharedOptions } from "./app.ts";
import { type NodeRequest, type NodeResponse, serveNode } from "./node.ts";
import { fetchTransport } from "./transport.ts";

export interface HandlerOptions extends SharedOptions {
  /** Decides what each request may do. There is no default, because none is safe. */
  readonly authorize: Authorize;
}

export interface Handler {
  /** For Hono, Next.js, Bun, Deno and other users of the Fetch API. Never rejects. */
  readonly fetch: (request: Request) => Promise<Response>;
  /** For Express, Fastify and `node:http`. Never rejects. */
  readonly node: (request: NodeRequest, response: NodeResponse) => Promise<void>;
}

const OPTIONS = {
  authorize: true,
  basePath: true,
  allowOrigins: true,
  readOnly: true,
  redact: true,
  meshes: true,
  signal: true,
};

/** Returns the application for a connection. Throws INVALID or CONFIG for an invalid option. */
export function appFor(on: OnCommitment, options: HandlerOptions): App {
  requireKnownOptions("handler", options, OPTIONS);
  const { authorize, ...shared } = { ...options };
  if (typeof authorize !== "function")
    throw fail("INVALID", {
      object: "handler",
      what: "needs the option authorize",
      remedy: 'Give a function that returns { access: "read" }, { access: "write" } or undefined.',
    });
  const { redact = [] } = shared;
  if (!Array.isArray(redact) || redact.some((field) => typeof field !== "string"))
    throw fail("INVALID", {
      object: "handler",
      what: "needs a list of field names for the option redact",
      remedy: 'Give a list such as ["email"].',
    });
  const { closing, logger, standardError } = on.commitment;
  const checked = checkedAuthorize(authorize, logger ?? standardError);
  return createApp({
    ...shared,
    grant: (_, { request }) => grantOf(on, checked, request(), shared.meshes),
    stopping: closing,
    logger: logger ?? standardError,
    logAction: (summary, fields) => logger?.warn(summary, { summary, fields, isInfo: true }),
  });
}

export function handlerOf(app: App): Handler {
  return {
    fetch: async (request) => await app.fetch(request, fetchTransport(request)),
    node: (request, response) => serveNode(app, request, response),
  };
}

/**
 * Returns a handler that serves the HTTP protocol over a connection, under `/v1`. Any instance
 * can take the next request. Its long polls and streams end with `signal`, or with the connection.
 *
 * Throws INVALID or CONFIG for an invalid option.
 */
export function protocolHandler(on: OnCommitment, options: HandlerOptions): Handler {
  return handlerOf(appFor(on, options));
}
