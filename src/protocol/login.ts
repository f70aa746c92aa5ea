/** The messages of `POST /v1/login`, which only a server with its own users has. */
import * as z from "zod";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";

export const loginInput: z.ZodObject<{ user: z.ZodString; password: z.ZodString }> = is.object({
  user: is.word.max(1_000),
  password: z.string().max(1_000),
});

export const loginResult: z.ZodType = is.ok({
  token: z.string().describe("send it in the header Authorization: Bearer TOKEN"),
});
