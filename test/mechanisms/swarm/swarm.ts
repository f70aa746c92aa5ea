/**
 * Swarm tests. A seed chooses some of a primitive's features, and then a program that uses only
 * those. The program runs through the public API, and checks what the guides promise.
 *
 * Invariants:
 * - I1 A program is plain data. In virtual time, it behaves the same in every run.
 * - I2 A program that breaks a promise is shrunk, while it still breaks that promise.
 * - I3 `npm test` always begins with the same seeds. Any other run takes new ones.
 *
 * Source: Groce et al., Swarm Testing (ISSTA 2012).
 */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { test } from "node:test";
import { isLong, seeds, TIER } from "../../support/effort.ts";
import { POSTGRES, REDIS, type SwarmBackend, VIRTUAL } from "./backends.ts";
import { type Draw, drawOf } from "./draw.ts";
import { type Stage, Violation, World } from "./world.ts";

/** Shrinking deletes steps, and the fields of each object that is named `options`. */
export interface Program {
  readonly options: object;
  readonly steps: readonly object[];
}

export interface Swarm<F extends string, P extends Program> {
  /** Each option, method, behaviour of a handler and fault that a seed can turn on. */
  readonly features: readonly F[];
  generate(draw: Draw<F>): P;
  /** Runs the steps, lets the work drain, and checks the promises with `world.check`. */
  run(world: World, program: P): Promise<void>;
}

interface Broken<P> {
  readonly program: P;
  readonly violation: Violation;
  readonly log: readonly string[];
}

const BUDGET_MS = 1_000;
const SHRINK_MS = 20_000;
const LOG_LINES = 60;

const ALL = [VIRTUAL, POSTGRES, REDIS];
const only = process.env["QUORATE_BACKEND"];
const usual = isLong ? ALL : [VIRTUAL];
const backends = only === undefined ? usual : ALL.filter(({ name }) => name === only);

/** Declares the swarm's test on each backend of the tier. */
export function swarmTest<F extends string, P extends Program>(
  title: string,
  swarm: Swarm<F, P>,
): void {
  for (const backend of backends)
    void test(`${title}, on ${backend.name}`, { skip: backend.skip }, async (t) =>
      t.diagnostic(await runSeeds(swarm, backend)),
    );
}

/** Returns a summary. Throws a report of the first program that breaks a promise. */
export async function runSeeds<F extends string, P extends Program>(
  swarm: Swarm<F, P>,
  backend: SwarmBackend,
): Promise<string> {
  const first = TIER === "short" ? 1 : randomInt(2 ** 31);
  const server = await backend.start();
  const left = seeds({ count: Infinity, ms: BUDGET_MS }, first);
  let [count, steps] = [0, 0];
  const runSome = async (): Promise<void> => {
    // A failure ends the generator, and so the other loops too.
    for (const seed of left) {
      const attempt = async (program: P): Promise<Broken<P> | undefined> =>
        await runProgram(swarm, program, await server.open(seed));
      // The copy has no undefined fields, which an option may refuse.
      const drawn = swarm.generate(drawOf(seed, swarm.features, backend.longestMs));
      const program = JSON.parse(JSON.stringify(drawn)) as P;
      const broken = await attempt(program);
      if (broken !== undefined) assert.fail(report(seed, backend, await shrink(broken, attempt)));
      [count, steps] = [count + 1, steps + program.steps.length];
    }
  };
  const ends = await Promise.allSettled(Array.from({ length: backend.atOnce }, runSome));
  await server.stop();
  for (const end of ends) if (end.status === "rejected") throw end.reason;
  return `${count} seeds from ${first}, with ${steps} steps`;
}

async function runProgram<P extends Program>(
  swarm: Pick<Swarm<string, P>, "run">,
  program: P,
  stage: Stage,
): Promise<Broken<P> | undefined> {
  const world = new World(stage);
  try {
    await swarm.run(world, program);
  } catch (error) {
    const what = String((error as Error | undefined)?.stack ?? error);
    world.violation ??= error instanceof Violation ? error : new Violation("no-error", what);
  }
  // Closing interrupts the handlers. What they see then is no part of the program.
  const [violation, log] = [world.violation, [...world.log]];
  await world.close();
  return violation && { program, violation, log };
}

async function shrink<P extends Program>(
  first: Broken<P>,
  attempt: (program: P) => Promise<Broken<P> | undefined>,
): Promise<Broken<P>> {
  const endsAt = performance.now() + SHRINK_MS;
  let best = first;
  for (let at = 0, misses = 0; performance.now() < endsAt;) {
    const candidates = [...smallerThan(best.program)] as P[];
    if (misses >= candidates.length) break;
    const broken = await attempt(candidates[at % candidates.length] as P);
    if (broken?.violation.promise === first.violation.promise) [best, misses] = [broken, 0];
    else [at, misses] = [at + 1, misses + 1];
  }
  return best;
}

function* smallerThan(program: Program): Generator<Program> {
  const { options, steps } = program;
  for (let size = Math.ceil(steps.length / 2); size > 0; size >>= 1)
    for (let at = 0; at < steps.length; at += size)
      yield { ...program, steps: steps.toSpliced(at, size) };
  for (const fewer of withoutOneField(options)) yield { ...program, options: fewer };
  for (const [at, step] of steps.entries())
    for (const fewer of withoutOneField((step as Partial<Program>).options ?? {}))
      yield { ...program, steps: steps.with(at, { ...step, options: fewer }) };
}

function withoutOneField(options: object): object[] {
  const fields = Object.entries(options);
  return fields.map((_, at) => Object.fromEntries(fields.toSpliced(at, 1)));
}

function report(
  seed: number,
  { name }: SwarmBackend,
  { program, violation, log }: Broken<Program>,
): string {
  const { steps, ...setup } = program;
  return [
    violation.message,
    `Repeat it with QUORATE_BACKEND=${name} QUORATE_SEED=${seed}. The shortest program that was found:`,
    ...[setup, ...steps].map((each) => JSON.stringify(each)),
    "The end of its log:",
    ...log.slice(-LOG_LINES),
  ].join("\n");
}
