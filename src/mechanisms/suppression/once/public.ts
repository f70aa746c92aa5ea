/** The public types of `q.once`. */
export type { BeginOptions, OnceRefusal } from "./begin.ts";
export type { Begun, OnceClaim, OnceLost } from "./claims.ts";
export type {
  OnceAttempt,
  OnceExplanation,
  OnceHandle,
  OnceOptions,
  OnceRecord,
  OnceResult,
  OnceRunOptions,
  Resolved,
} from "./once.ts";
