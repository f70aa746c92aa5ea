/**
 * Attacks every registered procedure with mutations of the calls and records of the conformance
 * suites. It tries 5,000 mutations, multiplied by `--effort`. The samples contain times and random
 * ids, so a failure prints the whole attack.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { prng } from "../../../src/base/prng.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import { EFFORT_FACTOR, SEED } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as attacks from "./attack.ts";
import { attackOf } from "./mutate.ts";
import { recordSamples } from "./samples.ts";

const MUTATIONS = 5_000 * EFFORT_FACTOR;
/** The CPU time after which an attack counts as hung. A busy machine does not use it up. */
const HUNG_CPU_MS = 5_000;

const cpuMs = (): number => process.cpuUsage().user / 1_000;
const samples = await recordSamples();
const samplesOf = (name: string) => samples.filter(({ procedure }) => procedure === name);

test("[AUTH-22] the conformance suites call or schedule every registered procedure", () => {
  const missing = allProcedures
    .map(({ name }) => name)
    .filter((name) => samplesOf(name).length === 0);
  assert.deepEqual(missing, []);
});

test("[AUTH-22] mutated calls and records do no harm outside their namespace", async (t) => {
  const thread = new OffThread<typeof attacks>(import.meta.resolve("./attack.js"));
  let startedAt = cpuMs();
  const isHung = (): boolean => cpuMs() - startedAt > HUNG_CPU_MS;
  const watchdog = setInterval(() => isHung() && void thread.end(), 500);
  t.after(() => {
    clearInterval(watchdog);
    return thread.end();
  });
  const groups = allProcedures.map(({ name }) => samplesOf(name)).filter((all) => all.length > 0);
  const random = prng(SEED);
  let accepted = 0;
  for (let round = 0; round < MUTATIONS; round++) {
    // Half of the rounds treat all procedures alike. The others favour those with many shapes.
    const sample = random.pick(round % 2 === 0 ? random.pick(groups) : samples);
    const seed = random.u32();
    startedAt = cpuMs();
    try {
      if (await thread.call("check", sample, seed)) accepted++;
    } catch (cause) {
      const what = isHung() ? "it hangs" : String(cause);
      const attack = inspect({ now: sample.now, ...attackOf(sample, prng(seed)) }, { depth: 9 });
      throw new Error(`mutation ${round}, ${sample.procedure}: ${what}\n${attack}`, { cause });
    }
  }
  t.diagnostic(`${MUTATIONS} mutations of ${samples.length} samples, ${accepted} without an error`);
  assert.ok(accepted > MUTATIONS / 10, "most attacks were refused before they tested anything");
});
