/**
 * Replaces the global clocks, timers and random sources. Simulated code gets those of its simulated
 * machine. Other code in the same process still gets the real ones.
 *
 * Invariants:
 * - I1 The original globals are restored when the last simulation ends.
 * - I2 A reference saved earlier, such as `const { setTimeout } = globalThis`, still uses real time
 *   and is not reproducible.
 */
import crypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import { performance } from "node:perf_hooks";
import timers from "node:timers";
import timersPromises from "node:timers/promises";
import { SIMULATED } from "../base/ports/environment.ts";
import type { MachineIncarnation } from "./simulator/machine.ts";
import { hexUuid, randomFill } from "./random-bytes.ts";
import { currentIncarnation } from "./scheduler.ts";
import { simulatedPromises } from "./timers-promises.ts";
import { SimTimer } from "./timers.ts";

type AnyFunction = (...args: never[]) => unknown;
interface Replacement {
  readonly on: object;
  readonly name: string | symbol;
  readonly by: unknown;
}

/** The parts of `Temporal` that its clocks need. */
interface TemporalClocks {
  readonly Now: { timeZoneId(): string };
  readonly Instant: {
    fromEpochMilliseconds(ms: number): {
      toZonedDateTimeISO(
        zone: unknown,
      ): Record<`toPlain${"Date" | "Time" | "DateTime"}`, () => unknown>;
    };
  };
}

const HostDate = Date;
const hostFill = crypto.randomFillSync;
let users = 0;
let restore: (() => void) | undefined;

/** Replaces the globals until the returned function is called. */
export function replaceGlobals(): () => void {
  if (users++ === 0) restore = install(replacements());
  let isDone = false;
  return () => {
    if (isDone) return;
    isDone = true;
    if (--users > 0) return;
    restore?.();
    restore = undefined;
  };
}

function install(all: readonly Replacement[]): () => void {
  const before = all.map(({ on, name }) => ({
    on,
    name,
    descriptor: Object.getOwnPropertyDescriptor(on, name),
  }));
  for (const { on, name, by } of all)
    Object.defineProperty(on, name, { value: by, writable: true, configurable: true });
  // Also update named imports such as `import { setTimeout } from "node:timers/promises"`.
  syncBuiltinESMExports();
  return () => {
    for (const { on, name, descriptor } of before) {
      if (descriptor === undefined) Reflect.deleteProperty(on, name);
      else Object.defineProperty(on, name, descriptor);
    }
    syncBuiltinESMExports();
  };
}

/**
 * Returns a replacement that calls `simulated` inside a simulation and the original function
 * elsewhere.
 */
function simulatedOrReal(
  on: object,
  name: string,
  simulated: (incarnation: MachineIncarnation, ...args: never[]) => unknown,
): Replacement {
  const host = Reflect.get(on, name) as AnyFunction;
  const by = function (this: unknown, ...args: never[]): unknown {
    const incarnation = currentIncarnation();
    return incarnation === undefined ? host.apply(this, args) : simulated(incarnation, ...args);
  };
  // Copy extra properties, such as the symbol that `util.promisify` looks for.
  for (const key of Reflect.ownKeys(host)) {
    if (key in by) continue;
    Object.defineProperty(by, key, Object.getOwnPropertyDescriptor(host, key) ?? {});
  }
  return { on, name, by };
}

function replacements(): readonly Replacement[] {
  const date = simulatedDate();
  return [
    { on: globalThis, name: SIMULATED, by: currentIncarnation },
    { on: globalThis, name: "Date", by: date },
    { on: HostDate.prototype, name: "constructor", by: date },
    simulatedOrReal(performance, "now", ({ clock }) => clock.monotonicMs()),
    simulatedOrReal(Math, "random", ({ random }) => random.u32() / 0x1_0000_0000),
    simulatedOrReal(AbortSignal, "timeout", signalAfter),
    ...[globalThis, timers].flatMap(timerFunctions),
    ...simulatedPromises(timersPromises).map(({ on, name, by }) => simulatedOrReal(on, name, by)),
    ...randomness(),
    ...highResolution(),
    ...temporalClocks(),
  ];
}

/** `Temporal.Now` reads the system's clock without `Date`. */
function temporalClocks(): readonly Replacement[] {
  const temporal = Reflect.get(globalThis, "Temporal") as TemporalClocks | undefined;
  if (temporal === undefined) return [];
  const { Now, Instant } = temporal;
  const instant = ({ clock }: MachineIncarnation) =>
    Instant.fromEpochMilliseconds(Math.floor(clock.wallMs()));
  const zoned = (life: MachineIncarnation, zone: unknown = Now.timeZoneId()) =>
    instant(life).toZonedDateTimeISO(zone);
  return [
    simulatedOrReal(Now, "instant", instant),
    simulatedOrReal(Now, "zonedDateTimeISO", zoned),
    ...(["Date", "Time", "DateTime"] as const).map((part) =>
      simulatedOrReal(Now, `plain${part}ISO`, (life, zone) =>
        zoned(life, zone)[`toPlain${part}`](),
      ),
    ),
  ];
}

function timerFunctions(on: object): readonly Replacement[] {
  const clear = (name: string): Replacement => {
    const host = Reflect.get(on, name) as (timer: unknown) => void;
    const by = (timer: unknown): void => {
      if (!SimTimer.clear(timer)) host(timer);
    };
    return { on, name, by };
  };
  return [
    simulatedOrReal(on, "setTimeout", SimTimer.timeout),
    simulatedOrReal(on, "setInterval", SimTimer.interval),
    simulatedOrReal(on, "setImmediate", SimTimer.immediate),
    ...["clearTimeout", "clearInterval", "clearImmediate"].map(clear),
  ];
}

function randomness(): readonly Replacement[] {
  const web = globalThis.crypto;
  return [
    simulatedOrReal(web, "randomUUID", ({ random }) => hexUuid(random)),
    simulatedOrReal(web, "getRandomValues", ({ random }, into: ArrayBufferView) =>
      randomFill(random, into),
    ),
    simulatedOrReal(crypto, "randomUUID", ({ random }) => hexUuid(random)),
    simulatedOrReal(
      crypto,
      "randomBytes",
      ({ random }, size: number, done?: (error: null, bytes: Buffer) => void) => {
        const bytes = randomFill(random, Buffer.alloc(size));
        if (done === undefined) return bytes;
        setImmediate(() => done(null, bytes));
        return undefined;
      },
    ),
    simulatedOrReal(crypto, "randomFillSync", randomFillSync),
    simulatedOrReal(crypto, "randomInt", randomInt),
  ];
}

/** As in Node, `offset` and `size` count elements, and `into` may also be an `ArrayBuffer`. */
function randomFillSync(
  { random }: MachineIncarnation,
  into: NodeJS.ArrayBufferView,
  offset = 0,
  size?: number,
): unknown {
  // Node validates the arguments. Seeded bytes then replace the bytes that it wrote.
  hostFill(into, offset, size);
  const view = ArrayBuffer.isView(into) ? into : new DataView(into);
  const width = "BYTES_PER_ELEMENT" in view ? view.BYTES_PER_ELEMENT : 1;
  const length = size === undefined ? view.byteLength - offset * width : size * width;
  randomFill(random, new Uint8Array(view.buffer, view.byteOffset + offset * width, length));
  return into;
}

function randomInt({ random }: MachineIncarnation, first: number, ...rest: unknown[]): unknown {
  const [low, high] = typeof rest[0] === "number" ? [first, rest[0]] : [0, first];
  const value = low + random.below(high - low);
  const done = rest.at(-1);
  if (typeof done !== "function") return value;
  setImmediate(() => void Reflect.apply(done, undefined, [undefined, value]));
  return undefined;
}

function highResolution(): readonly Replacement[] {
  const host = process.hrtime;
  const nanoseconds = ({ clock }: MachineIncarnation): bigint =>
    BigInt(Math.floor(clock.monotonicMs() * 1_000)) * 1_000n;
  const by = Object.assign(
    (since?: [number, number]): [number, number] => {
      const incarnation = currentIncarnation();
      if (incarnation === undefined) return host(since);
      const at =
        nanoseconds(incarnation) -
        BigInt(since?.[0] ?? 0) * 1_000_000_000n -
        BigInt(since?.[1] ?? 0);
      return [Number(at / 1_000_000_000n), Number(at % 1_000_000_000n)];
    },
    {
      bigint: (): bigint => {
        const incarnation = currentIncarnation();
        return incarnation === undefined ? host.bigint() : nanoseconds(incarnation);
      },
    },
  );
  return [{ on: process, name: "hrtime", by }];
}

/**
 * Returns a proxy for `Date` that reads the simulated wall clock. Everything else, including the
 * prototype, is unchanged.
 */
function simulatedDate(): DateConstructor {
  const now = (): number => currentIncarnation()?.clock.wallMs() ?? HostDate.now();
  return new Proxy(HostDate, {
    construct: (target, args, made) =>
      Reflect.construct(target, args.length === 0 ? [now()] : args, made) as Date,
    apply: () => new HostDate(now()).toString(),
    get: (target, key, receiver) =>
      key === "now" ? now : (Reflect.get(target, key, receiver) as unknown),
  });
}

function signalAfter({ clock }: MachineIncarnation, ms: number): AbortSignal {
  const controller = new AbortController();
  clock.after(ms, () =>
    controller.abort(new DOMException("The operation was aborted due to timeout", "TimeoutError")),
  );
  return controller.signal;
}
