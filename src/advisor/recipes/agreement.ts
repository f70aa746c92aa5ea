/** Recipes for changes that must all happen, and for values that all must share. */
import { program, type Recipe, withQuorate } from "./recipe.ts";

type Name = "saga" | "saga-guard" | "two-phase" | "transact" | "config";

export const AGREEMENT: Record<Name, Recipe> = {
  saga: {
    use: "q.saga",
    why: "Each compensation is recorded before its step runs, so any worker can finish or undo the run.",
    layer: "layered",
    bridge: "compensation",
    level: "layered",
    state: "stream",
    failure:
      "Others see a step before it is undone. A step can run twice or arrive late, so its receiver needs q.sagaGuard. After keepMs, 24 hours by default, the id of a finished run starts a new one.",
    run: "orders",
    guide: "guide/saga.md",
    code: withQuorate(`
      const reserved = new Set<string>(); // in the warehouse's system
      const Order = define.saga("advice-order");
      const order = steps(Order)
        .step("reserve", {
          run: ({ key }) => void reserved.add(key),
          compensate: ({ key }) => void reserved.delete(key),
        })
        .pivot("charge", {
          // Give retry: false only if the attempt had no effect.
          run: () => Promise.reject(new JobError("card declined", { retry: false })),
        });
      q.saga(Order).work(order, { onError: () => {} }); // in any number of processes

      const run = await q.saga(Order).start({ item: "lamp" }, { id: "order-17" });
      const end = await run.result();
      console.log(end.ok || end.reason, reserved.size); // compensated 0`),
  },
  "saga-guard": {
    use: "q.sagaGuard",
    why: "It runs a step once, and refuses a step that arrives after its compensation.",
    layer: "layered",
    bridge: "compensation",
    level: "layered",
    state: "stream",
    failure:
      "Without { tx }, which needs PostgreSQL, a step whose process dies may be half done. It is not repeated, so its compensation must undo it by key. A compensation can run twice, so make it safe to repeat. After keepMs, a late step runs as a new one.",
    run: "saga",
    guide: "guide/saga.md#refuse-a-step-that-arrives-after-its-compensation",
    code: withQuorate(`
      const charges = q.sagaGuard("advice-charges", { keepMs: 30 * 86_400_000 });

      // The charge was slow, so its refund arrives first. Both have the key of the saga's step.
      await charges.compensate("order-17/charge", async () => "refunded");
      const late = await charges.run("order-17/charge", async () => "charged");
      console.log(late.ok || late.reason); // compensated`),
  },
  "two-phase": {
    use: "q.twoPhase",
    why: "All databases prepare, and then one stored decision commits them. Each needs max_prepared_transactions above 0.",
    layer: "commitment",
    level: "infrastructure",
    state: "postgres",
    failure:
      "If the coordinator dies, rows stay locked until recovery runs. Every database must be up. A saga avoids both.",
    run: "two-phase-commit",
    guide: "guide/two-phase-commit.md",
    code: program(`
      import pg from "pg";
      import { connect } from "quorate";
      import { postgresParticipant } from "quorate/postgres";

      const q = await connect(process.env.DATABASE_URL);
      // Give each pool the URL of its own database.
      const east = new pg.Pool({ connectionString: process.env.DATABASE_URL });
      const west = new pg.Pool({ connectionString: process.env.DATABASE_URL });
      const bank = q.twoPhase("advice-bank", {
        participants: { east: postgresParticipant(east), west: postgresParticipant(west) },
      });
      const recovering = bank.keepRecovering(); // finishes the transactions of dead processes

      const result = await bank.run({
        east: (db) => db.query("select 'debit one account here'"),
        west: (db) => db.query("select 'credit the other here'"),
      });
      console.log(result.ok); // true

      await q.close();
      await recovering;
      await Promise.all([east.end(), west.end()]);`),
  },
  transact: {
    use: "q.transact",
    why: "It commits only if nothing that it has read has changed, and otherwise runs again.",
    layer: "layered",
    bridge: "compare-and-set",
    level: "infrastructure",
    state: "records",
    failure:
      "The function can run several times, so it must have no other effects. Many writers of one key cause retries. After an indefinite error, the commit may have happened.",
    run: "rides",
    guide: "guide/several-keys.md",
    code: withQuorate(`
      await q.kv.put("advice-credits/ann", "100");

      const spend = (amount: number) =>
        q.transact(async (tx) => {
          const left = Number((await tx.get("advice-credits/ann"))?.value) - amount;
          if (left >= 0) tx.put("advice-credits/ann", String(left));
        });
      await Promise.all([spend(70), spend(70)]);
      console.log((await q.kv.get("advice-credits/ann"))?.value); // 30`),
  },
  config: {
    use: "q.config",
    why: "Each process reads its own copy, which follows every change. A write can name the revision that it is based on.",
    layer: "layered",
    bridge: "compare-and-set",
    level: "infrastructure",
    state: "records",
    isLocal: true,
    failure:
      "Processes see a change at slightly different times, and keep the old value during an outage.",
    run: "cap",
    guide: "guide/config.md",
    code: withQuorate(`
      const config = q.config("advice-flags", { default: { checkout: false } });
      const flags = await config.follow(); // in each process
      console.log(flags.value.checkout); // false

      await config.set({ checkout: true }, { ifRevision: flags.revision });
      for await (const { value } of flags) if (value.checkout) break;
      console.log(flags.value.checkout); // true`),
  },
};
