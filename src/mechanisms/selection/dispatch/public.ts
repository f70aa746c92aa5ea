/** The public types of `q.dispatch`. */
export type {
  DispatchCancelResult,
  DispatchExplanation,
  DispatchHandle,
  DispatchOptions,
  DispatchedJob,
} from "./dispatch.ts";
export type { OfferOptions, OfferResult } from "./offer.ts";
export type { DispatchState } from "./procedures.ts";
export type {
  AcceptResult,
  ExtendJobOptions,
  ExtendJobResult,
  JobHold,
  Offer,
  TakerOptions,
  TakerRefused,
  TakerResult,
} from "./taker.ts";
