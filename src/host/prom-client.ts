/**
 * The four classes of prom-client that Quorate uses. The library's own entry point would also load
 * `node:cluster`, `node:https` and `@opentelemetry/api`, which is an optional peer here.
 */
import type * as prom from "prom-client";
import counter from "prom-client/lib/counter.js";
import gauge from "prom-client/lib/gauge.js";
import histogram from "prom-client/lib/histogram.js";
import registry from "prom-client/lib/registry.js";

export const Counter: typeof prom.Counter = counter;
export const Gauge: typeof prom.Gauge = gauge;
export const Histogram: typeof prom.Histogram = histogram;
export const Registry: typeof prom.Registry = registry;
export type Counter = prom.Counter;
export type Gauge = prom.Gauge;
export type Histogram = prom.Histogram;
export type Registry = prom.Registry;
