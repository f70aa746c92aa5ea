/**
 * Validates the arguments of `connect` before anything is opened. Each INVALID error lists the
 * accepted values.
 */
import { fail } from "../base/errors.ts";
import { isAbortSignal, formatValue } from "../contract/call-options.ts";
import { CONSISTENCY, LEVELS } from "../contract/guarantee.ts";
import type { Backend } from "./backend.ts";
import type { ConnectOptions } from "./connect.ts";
import { platform } from "./platform.ts";

interface OptionRule {
  /** Describes the accepted values in error messages. */
  readonly values: string;
  readonly accepts: (value: unknown) => boolean;
  /** If set, messages do not quote the value. */
  readonly isSecret?: true;
  /** The rules of a nested object. */
  readonly fields?: Rules;
}
type Rules = Readonly<Record<string, OptionRule>>;

const flag: OptionRule = {
  values: "true or false",
  accepts: (value) => typeof value === "boolean",
};

const secret: OptionRule = { values: "a string", accepts: isString, isSecret: true };
const pem: OptionRule = {
  values: "PEM text, or the path of a PEM file",
  accepts: (value) => isString(value) || ArrayBuffer.isView(value),
  isSecret: true,
};

function oneOf(levels: readonly unknown[]): OptionRule {
  return { values: levels.join(", "), accepts: (value) => levels.includes(value) };
}

const OPTIONS: Readonly<Record<keyof ConnectOptions, OptionRule>> = {
  service: { values: "a string", accepts: isString },
  atLeast: {
    values: 'an object, such as { consistency: "linearizable" }',
    accepts: isObject,
    fields: Object.fromEntries(Object.entries(LEVELS).map(([name, all]) => [name, oneOf(all)])),
  },
  sessionTtlMs: {
    values: "milliseconds above 0",
    accepts: (value) => typeof value === "number" && value > 0,
  },
  strict: flag,
  signal: { values: "an AbortSignal", accepts: isAbortSignal },
  accept: oneOf(CONSISTENCY),
  credentials: {
    values: "{ user, password }, both strings",
    accepts: (value) =>
      typeof value === "function" ||
      (isObject(value) && isString(value["user"]) && isString(value["password"])),
    isSecret: true,
    fields: { user: secret, password: secret },
  },
  token: secret,
  logger: {
    values: "an object with the method warn, such as console",
    accepts: (value) => isObject(value) && typeof value["warn"] === "function",
  },
  tracer: {
    values: "openTelemetry() from quorate/otel",
    accepts: (value) => isObject(value) && typeof value["traceparent"] === "function",
  },
  tls: {
    values: "an object, such as { ca: FILE }",
    accepts: isObject,
    isSecret: true,
    fields: { ca: pem, cert: pem, key: pem, serverName: secret },
  },
  closeOn: {
    values: 'an array of signals that can be caught, such as ["SIGTERM"]',
    accepts: (value) => Array.isArray(value) && value.every(canBeCaught),
  },
};

/** Throws INVALID for an unknown option or an invalid value. */
export function requireOptions(options: unknown): asserts options is ConnectOptions {
  if (!isObject(options)) {
    const remedy = 'Give an object, such as { service: "billing" }, or leave it out.';
    throw invalid(`its options are ${formatValue(options)}`, remedy);
  }
  requireFields(options, OPTIONS, "");
}

function requireFields(given: object, known: Rules, path: string): void {
  for (const [name, value] of Object.entries(given) as [string, unknown][]) {
    if (value === undefined) continue;
    const rule = Object.hasOwn(known, name) ? known[name] : undefined;
    if (rule === undefined)
      throw invalid(`has no option ${path}${name}`, `Use ${Object.keys(known).join(", ")}.`);
    if (!rule.accepts(value))
      throw invalid(
        `${path}${name} is ${rule.isSecret ? "invalid" : formatValue(value)}`,
        `Give ${rule.values}.`,
      );
    if (rule.fields !== undefined && isObject(value)) requireFields(value, rule.fields, `${name}.`);
  }
}

/**
 * Throws CONFIG if a lazy connection that has the options `first` would ignore one of `later`. A
 * module that is evaluated again makes a new logger, tracer and signal, so these count as equal.
 */
export function requireSameOptions(
  object: string,
  first: ConnectOptions = {},
  later: ConnectOptions,
): void {
  for (const name of Object.keys(later) as (keyof ConnectOptions)[]) {
    const [was, is] = [first[name], later[name]];
    const isSame = /^(logger|tracer|signal|credentials)$/.test(name)
      ? was !== undefined
      : JSON.stringify(was) === JSON.stringify(is);
    if (is === undefined || isSame) continue;
    const what = `already has a lazy connection, whose option ${name} differs`;
    const remedy = "Give the same options in each call, or use connect. After an edit, restart.";
    throw fail("CONFIG", { object, what, remedy });
  }
}

/** Throws INVALID unless `given` is a string or a backend. */
export function requireTarget(given: unknown): asserts given is string | Backend {
  if (isString(given)) return;
  if (isObject(given) && isString(given["label"]) && typeof given["open"] === "function") return;
  const remedy =
    isObject(given) && "isCluster" in given
      ? "Give redis({ client }), with redis from quorate/redis."
      : 'Give a URL string, such as "file:./data", or a backend, such as etcd() from quorate/etcd.';
  throw invalid(`was given ${formatValue(given)} as its url`, remedy);
}

function invalid(what: string, remedy: string): Error {
  return fail("INVALID", { object: "connection", what, remedy });
}

function isString(value: unknown): value is string {
  return typeof value === "string";
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}

function canBeCaught(name: unknown): boolean {
  return isString(name) && platform.canCatch(name);
}
