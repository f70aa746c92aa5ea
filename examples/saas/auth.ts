/** Identifies callers: the payment provider by its signature, and a tenant by its token. */
import { createHmac } from "node:crypto";
import { createMiddleware } from "hono/factory";
import { verify } from "hono/jwt";
import { timingSafeEqual } from "hono/utils/buffer";
import { z } from "zod";
import { Id } from "./definitions.ts";

export const sign = (secret: string, timestamp: number, body: string) =>
  createHmac("sha256", secret).update(`${timestamp}.${body}`).digest("hex");

/** Requires a signature that is at most five minutes old. */
export const signedWith = (secret: string) =>
  createMiddleware(async (c, next) => {
    const timestamp = Number(c.req.header("x-timestamp"));
    const expected = sign(secret, timestamp, await c.req.text());
    const isGenuine = await timingSafeEqual(expected, c.req.header("x-signature") ?? "");
    const isFresh = Math.abs(Date.now() / 1_000 - timestamp) <= 300;
    return isGenuine && isFresh ? await next() : c.json({ why: "invalid signature" }, 401);
  });

const Claims = z.object({ tenant: Id, exp: z.number() });

/** Requires a JWT that names a tenant and expires. */
export const tenantLogin = (secret: string) =>
  createMiddleware<{ Variables: { tenant: string } }>(async (c, next) => {
    const token = c.req.header("authorization")?.replace(/^Bearer /, "") ?? "";
    const claims = Claims.safeParse(await verify(token, secret, "HS256").catch(() => undefined));
    if (!claims.success) return c.json({ why: "invalid token" }, 401);
    c.set("tenant", claims.data.tenant);
    return await next();
  });
