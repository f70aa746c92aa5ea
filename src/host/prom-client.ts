/**
 * The four classes of prom-client that Quorate uses. The library's own entry point would also load
 * `node:cluster`, `node:https` and `@opentelemetry/api`, which is an optional peer here.
 */
import type * as prom from "prom-client";
// @ts-expect-error The library declares only its entry point.
import counter from "prom-client/lib/counter.js";
// @ts-expect-error As above.
import gauge from "prom-client/lib/gauge.js";
// @ts-expect-error As above.
import histogram from "prom-client/lib/histogram.js";
// @ts-expect-error As above.
import registry from "prom-client/lib/registry.js";

export const Counter = counter as typeof prom.Counter;
export const Gauge = gauge as typeof prom.Gauge;
export const Histogram = histogram as typeof prom.Histogram;
export const Registry = registry as typeof prom.Registry;
export type Counter = prom.Counter;
export type Gauge = prom.Gauge;
export type Histogram = prom.Histogram;
export type Registry = prom.Registry;
