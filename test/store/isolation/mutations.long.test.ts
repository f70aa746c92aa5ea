/**
 * Attacks every registered procedure with mutations of the calls and records of the conformance
 * suites. It tries extreme numbers, and then 5,000 random mutations. From `--effort 6` on, that
 * number is multiplied by the effort. The samples contain times and random ids, so a failure prints
 * the whole attack.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { prng } from "../../../src/base/prng.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import { connect } from "../../../src/sdk/index.ts";
import { handling, listen } from "../../backends/http/gateway.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { EFFORT_FACTOR, isFull, rounds, SEED, seeds } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as attacks from "./attack.ts";
import { extremeAttacks, randomAttacks } from "./mutate.ts";
import { recordSamples } from "./samples.ts";
import { checkThroughHttp } from "./through-http.ts";

const MUTATIONS = 5_000 * (isFull ? EFFORT_FACTOR : 1);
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
  let [tried, accepted] = [0, 0];
  for (const all of [extremeAttacks(samples), randomAttacks(samples, MUTATIONS, prng(SEED))]) {
    for (const [sample, attack] of all) {
      startedAt = cpuMs();
      tried++;
      const ran = await thread.call("check", sample, attack).catch((cause: unknown) => {
        const what = isHung() ? "it hangs" : String(cause);
        const shown = inspect({ now: sample.now, ...attack }, { depth: 9 });
        throw new Error(`mutation ${tried}, ${sample.procedure}: ${what}\n${shown}`, { cause });
      });
      if (ran) accepted++;
    }
  }
  t.diagnostic(`${tried} mutations of ${samples.length} samples, ${accepted} without an error`);
  assert.ok(accepted > tried / 10, "most attacks were refused before they tested anything");
});

test("[AUTH-24] large valid calls and records take bounded CPU time, and fit a small heap", async (t) => {
  const limits = { maxOldGenerationSizeMb: 160 };
  const thread = new OffThread<typeof attacks>(import.meta.resolve("./attack.js"), limits);
  t.after(() => thread.end());
  let [tried, accepted, worstMs] = [0, 0, 0];
  for (const seed of seeds({ count: Infinity, ms: 4_000 })) {
    const { name } = allProcedures[seed % allProcedures.length] ?? assert.fail();
    const { cpuMs, ran } = await thread.call(
      "measureLarge",
      prng(seed).pick(samplesOf(name)),
      seed,
    );
    assert.ok(cpuMs < HUNG_CPU_MS, `${name} took ${cpuMs} ms with seed ${seed}`);
    [tried, accepted, worstMs] = [tried + 1, accepted + Number(ran), Math.max(worstMs, cpuMs)];
  }
  t.diagnostic(`${tried} large attacks, ${accepted} without an error, ${worstMs} ms at worst`);
  assert.ok(tried < 50 || accepted > tried / 10, "most large attacks were invalid");
});

const STORES = [
  ["PostgreSQL", postgresMissing, startPostgres],
  ["Redis", redisMissing, startRedis],
] as const;

for (const [name, skip, start] of STORES)
  test(
    `[HTB-16] mutated calls and records do no harm through the keyspace route over ${name}`,
    { skip },
    async (t) => {
      const server = await start();
      const q = await connect(server.url);
      const gateway = await listen(handling(q));
      const client = await connect(gateway.url("write.a"));
      t.after(async () => {
        for (const each of [client, gateway, q]) await each.close();
        await server.stop();
      });
      const parties = { root: q.commitment.keyspace, tenant: client.commitment.keyspace };
      const random = prng(SEED);
      const extremes = [...extremeAttacks(samples)];
      const mutations = randomAttacks(samples, Infinity, random);
      let [tried, accepted] = [0, 0];
      for (const round of rounds({ count: 500 * EFFORT_FACTOR, ms: 4_000 })) {
        const [sample, attack] =
          round % 4 === 3 ? random.pick(extremes) : (mutations.next().value ?? assert.fail());
        tried++;
        const ran = await checkThroughHttp(parties, sample, attack, random.chance(1, 4)).catch(
          (cause: unknown) => {
            const shown = inspect(attack, { depth: 9 });
            throw new Error(`mutation ${tried}, ${sample.procedure}: ${String(cause)}\n${shown}`, {
              cause,
            });
          },
        );
        if (ran) accepted++;
      }
      t.diagnostic(`${tried} mutations through the route, ${accepted} without an error`);
      assert.ok(
        tried < 50 || accepted > tried / 10,
        "most attacks were refused before they tested anything",
      );
    },
  );
