/** The public types of `q.once`. */
export type { BeginOptions } from "./begin.ts";
export type { Begun, OnceClaim } from "./claims.ts";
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
