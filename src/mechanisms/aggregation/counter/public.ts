/** The public types of `q.counter`. */
export type {
  Counted,
  CounterChange,
  CounterExplanation,
  CounterHandle,
  CounterOptions,
} from "./counter.ts";
