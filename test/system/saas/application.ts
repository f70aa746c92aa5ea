/** Builds and starts examples/saas, and sends it requests. */
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { cpSync, readFileSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buildSync } from "esbuild";
import { sign } from "hono/jwt";
import { Recipe, type RunningProgram } from "../../docs/guide/recipe.ts";
import { root } from "../../docs/programs/blocks.ts";
import { until } from "../../support/until.ts";

export const SOURCE = join(root, "examples/saas");
export const SCHEMA = readFileSync(join(SOURCE, "schema.sql"), "utf8");
export const SECRETS = {
  WEBHOOK_SECRET: "w".repeat(32),
  JWT_SECRET: "j".repeat(32),
  OPS_PASSWORD: "o".repeat(32),
};

/** Bundles the application beside a copy of the package, so that later builds do not disturb it. */
export function bundle(): Recipe {
  const recipe = new Recipe("hono-drizzle", {}, tmpdir());
  for (const path of ["package.json", "dist/package"])
    cpSync(join(root, path), join(recipe.folder, path), { recursive: true });
  symlinkSync(join(root, "node_modules"), join(recipe.folder, "node_modules"));
  buildSync({
    ...{ absWorkingDir: SOURCE, entryPoints: ["main.ts", "app.test.ts"], outdir: recipe.folder },
    ...{ bundle: true, format: "esm", platform: "node", external: ["quorate", "pg"] },
  });
  return recipe;
}

/** Injects a bug into the bundle: the inbox gets a new key for each attempt. */
export function removeProtection(recipe: Recipe): void {
  const safe = readFileSync(join(recipe.folder, "main.js"), "utf8");
  const unsafe = safe.replace("inbox.receive(key,", "inbox.receive(key + Math.random(),");
  assert.ok(unsafe !== safe, "the application no longer calls inbox.receive(key, …)");
  recipe.write("main.js", unsafe);
}

/** Starts an instance. Its port is also its `application_name` in PostgreSQL. */
export async function startInstance(
  recipe: Recipe,
  port: number,
  env: Readonly<Record<string, string>>,
): Promise<RunningProgram> {
  const instance = recipe.run("main.js", {
    ...SECRETS,
    ...env,
    PORT: `${port}`,
    PGAPPNAME: `${port}`,
  });
  await until(() => {
    assert.equal(instance.child.exitCode, null, instance.output());
    return instance.output().includes("listening");
  }, instance.output);
  return instance;
}

/** Sends a POST if there is a `body`, and otherwise a GET. */
export function request(
  port: number,
  path: string,
  headers: Record<string, string> = {},
  body?: object,
): Promise<Response> {
  const post = body && { method: "POST", body: JSON.stringify(body) };
  return fetch(`http://127.0.0.1:${port}${path}`, {
    headers,
    ...post,
    signal: AbortSignal.timeout(30_000),
  });
}

export function deliver(port: number, payment: object, signedAtMs = Date.now()): Promise<Response> {
  const timestamp = String(Math.floor(signedAtMs / 1_000));
  const hmac = createHmac("sha256", SECRETS.WEBHOOK_SECRET);
  const signature = hmac.update(`${timestamp}.${JSON.stringify(payment)}`).digest("hex");
  const headers = { "x-timestamp": timestamp, "x-signature": signature };
  return request(port, "/webhooks/payments", headers, payment);
}

/** Returns the headers of a tenant's request. */
export async function loginOf(
  tenant: string,
  secret = SECRETS.JWT_SECRET,
): Promise<Record<string, string>> {
  const exp = Math.floor(Date.now() / 1_000) + 600;
  return { authorization: `Bearer ${await sign({ tenant, exp }, secret)}` };
}
