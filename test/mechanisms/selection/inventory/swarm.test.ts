/** The features and steps of the inventory's swarm. Its promises are in `swarm-promises.ts`. */
import { QuorateError } from "../../../../src/base/errors.ts";
import type { SqlTransaction } from "../../../../src/contract/sql.ts";
import type { Hold, InventoryOptions, Units } from "../../../../src/sdk/index.ts";
import { take } from "../../../support/shorthands.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import { findItems } from "../../swarm/views.ts";
import type { World } from "../../swarm/world.ts";
import { audit, seats } from "./audit.ts";
import { type Payment, Shop, type Told, type Use } from "./swarm-promises.ts";

const FEATURES = [
  ...["named", "large", "perCustomer", "maxHoldMs", "keepMs", "holdMs", "lines", "waitMs"],
  ...["only", "retake", "shared-keys", "tx", "extend", "void", "restock", "stock", "processes"],
  ...["customers"],
] as const;
type Feature = (typeof FEATURES)[number];

interface Options extends InventoryOptions {
  readonly isNamed?: boolean | undefined;
  readonly total?: number | undefined;
}

interface Ask {
  readonly process?: number | undefined;
  /** Counts from the latest hold. */
  readonly back?: number | undefined;
  readonly customer?: string | undefined;
  readonly line?: string | undefined;
  readonly holdMs?: number | undefined;
  readonly waitMs?: number | undefined;
  /** Default: a key that only this hold uses. */
  readonly key?: string | undefined;
  readonly only?: "first" | "last" | undefined;
  readonly isRetake?: boolean | undefined;
}

type Step =
  | { readonly do: "hold"; readonly units: Units; readonly options: Ask }
  | { readonly do: "confirm" | "extend" | "void" | "restock"; readonly options: Ask }
  /** Confirms holds in one transaction, which then stays open for `ms`. */
  | { readonly do: "commit" | "rollback"; readonly asks: readonly Ask[]; readonly ms: number }
  | { readonly do: "stock" | "overwrite" | "withdraw"; readonly at: number }
  | { readonly do: "advance"; readonly ms: number }
  | { readonly do: "look" };

interface Program {
  readonly options: Options;
  readonly steps: readonly Step[];
}

function generate(draw: Draw<Feature>): Program {
  const isNamed = draw.has("named") || undefined;
  const total = draw.has("large") ? draw.pick([5, 5, 5, 33, 70, 300]) : 5;
  const process = (): number | undefined => draw.sometimes("processes", () => 1);
  const holdMs = (): number | undefined => draw.sometimes("holdMs", () => draw.durationMs(1));
  const hold = (): Step => {
    const quantity = draw.pick(total > 5 ? [1, 2, 32] : [1, 1, 2, 3]);
    const names = new Set(Array.from({ length: quantity }, () => `A${1 + draw.below(6)}`));
    return {
      do: "hold",
      units: isNamed && draw.chance(2, 3) ? [...names] : quantity,
      options: {
        process: process(),
        customer: draw.sometimes("customers", () => draw.pick(["bob", "cy"])),
        line: draw.sometimes("lines", () => draw.pick(["adult", "child"])),
        holdMs: holdMs(),
        waitMs: draw.sometimes("waitMs", () => draw.durationMs()),
      },
    };
  };
  const target = (): Ask => ({ process: process(), back: draw.below(3) });
  const payment = (): Ask => ({
    ...target(),
    key: draw.has("shared-keys") ? draw.pick(["p", "p", "q", undefined]) : undefined,
    only: draw.sometimes("only", () => draw.pick(["first", "last"] as const)),
    isRetake: (draw.has("retake") && draw.chance(5, 6)) || undefined,
  });
  const transaction = (): Step => ({
    do: draw.pick(["commit", "rollback"] as const),
    asks: Array.from({ length: draw.pick([1, 1, 2]) }, payment),
    ms: draw.durationMs() % 2_000,
  });
  const change = (): Step => ({
    do: draw.pick(["stock", "overwrite", "withdraw"] as const),
    at: draw.below(8),
  });
  const options = {
    isNamed,
    total,
    holdMs: draw.durationMs(1) % 1_000 || 1,
    maxHoldMs: draw.has("maxHoldMs") ? draw.durationMs(1_000) : undefined,
    perCustomer: draw.has("perCustomer") ? draw.pick([1, 2, 4, 40]) : undefined,
    keepMs: draw.sometimes("keepMs", () => draw.durationMs(1)),
  };
  const steps = draw.steps<Step>([
    [undefined, 6, hold],
    [undefined, 6, () => ({ do: "confirm", options: payment() })],
    [undefined, 3, () => ({ do: "advance", ms: draw.durationMs() })],
    [undefined, 1, () => ({ do: "look" })],
    ["tx", 5, transaction],
    ["extend", 2, () => ({ do: "extend", options: { ...target(), holdMs: holdMs() } })],
    ["void", 2, () => ({ do: "void", options: target() })],
    ["restock", 4, () => ({ do: "restock", options: target() })],
    ["stock", 2, change],
  ]);
  return { options, steps };
}

const DAY_MS = 86_400_000;

async function run(world: World, program: Program): Promise<void> {
  const { isNamed = false, total = 5, ...policy } = program.options;
  const { holdMs = 1_000, maxHoldMs = DAY_MS, keepMs = DAY_MS, perCustomer } = policy;
  const options = { holdMs, maxHoldMs, keepMs, perCustomer };
  const other = await world.start();
  const [concert, theirs] = [world.q.inventory("i", options), other.q.inventory("i", options)];
  const shop = new Shop(world, options);
  const on = ({ process }: Ask): typeof concert => (process === 1 ? theirs : concert);
  const toldAt = ({ back = 0 }: Ask): Told | undefined =>
    shop.holds.at(-1 - (back % shop.holds.length));
  const holdMsOf = ({ holdMs = options.holdMs }: Ask): number =>
    Math.min(holdMs, options.maxHoldMs);
  const noted = async <T>(what: string, call: Promise<T>): Promise<T> => {
    const result = await call;
    world.note(what, { ...result, why: undefined, note: undefined, token: undefined });
    return result;
  };

  const hold = async (units: Units, ask: Ask): Promise<void> => {
    const { customer = "ann", line, waitMs = 0 } = ask;
    const [request, holdMs, askedAt] = [{ units, for: customer, line }, holdMsOf(ask), world.now()];
    const asked = shop.ask(request, waitMs > 0);
    const call = on(ask).hold(units, { for: customer, line, holdMs, waitMs });
    const result = await noted(`hold ${String(units)}`, call);
    shop.held(asked, result, holdMs);
    const isInTime = world.now() <= askedAt + waitMs + world.slackMs;
    shop.check("waits-end", isInTime, request, result);
  };

  const confirm = async (ask: Ask, tx?: SqlTransaction, done: Payment[] = []): Promise<void> => {
    const told = toldAt(ask);
    if (told === undefined) return;
    const { id, units } = told.whole;
    const last = units.length > 0 ? units.slice(-1) : 1;
    const only = ask.only && (ask.only === "first" ? 1 : last);
    const { key = `for ${id}`, isRetake = false } = ask;
    const payment = { told, key, only, isRetake };
    // "Confirm a hold once in each transaction. A second call in the same transaction does not set
    // `duplicate`, and throws `INVALID` if it names other units or another key."
    const isRepeat = done.some((each) => each.told === told || each.key === key);
    const given = {
      key,
      only,
      onExpired: isRetake ? "retake" : "refuse",
      ...(tx && { tx }),
    } as const;
    shop.settle();
    shop.begin();
    shop.isChanging = true;
    try {
      const result = await noted(`confirm ${id} with ${key}`, on(ask).confirm(id, given));
      if (!isRepeat) shop.confirmed(payment, result);
      else
        shop.check("results-are-true", result.ok && result.quantity === told.now.quantity, result);
      if (result.ok && !result.duplicate) done.push(payment);
    } catch (error) {
      if (!QuorateError.is(error)) throw error;
      const hasCause = error.code === "INVALID" && (isRepeat || shop.isKeyTaken(payment));
      shop.check("error-has-cause", hasCause, String(error));
    }
  };

  const transact = async ({
    do: end,
    asks,
    ms,
  }: Extract<Step, { asks: unknown }>): Promise<void> => {
    const undo = shop.savepoint();
    const rollback = new Error("rollback");
    const work = async (tx: SqlTransaction): Promise<void> => {
      const done: Payment[] = [];
      for (const ask of asks) await confirm(ask, tx, done);
      shop.settle();
      await other.sleep(ms);
      shop.isChanging = true;
      if (end === "rollback") throw rollback;
    };
    await world.transaction?.(work).catch((error: unknown) => {
      if (error !== rollback) throw error;
      undo();
    });
    world.note(end);
  };

  const change = async (method: "extend" | "void" | "restock", ask: Ask): Promise<void> => {
    const told = toldAt(ask);
    if (told === undefined) return;
    const [{ id, state, expiresAt }, holdMs] = [told.now, holdMsOf(ask)];
    shop.isChanging = true;
    const call = method === "extend" ? on(ask).extend(id, { holdMs }) : on(ask)[method](id);
    const result = await noted<Awaited<typeof call>>(`${method} ${id}`, call);
    if (method === "void") told.isRefused = true;
    if (!result.ok) return shop.refused(told, result.reason);
    if ("capped" in result) {
      const [before, after] = [expiresAt.getTime(), result.expiresAt.getTime()];
      const isCapped = result.capped && !(after < told.heldAt + options.maxHoldMs);
      const isAsked = shop.isNow(after - holdMs) || (after === before && !result.capped);
      const isInRange = before <= after && !(after > told.heldAt + options.maxHoldMs);
      shop.check("extends", isInRange && (isCapped || isAsked), told, result);
    } else if (result.duplicate)
      return shop.check("results-are-true", state === result.state, told);
    else told.endedAt = world.now();
    if (method === "restock") shop.check("results-are-true", state === "sold", told);
    else shop.changed(told);
    told.now = result;
  };

  const restock = async (method: "stock" | "overwrite" | "withdraw", at: number): Promise<void> => {
    const [name, overwrite] = [`A${at}`, method !== "stock"];
    shop.isChanging = true;
    const isWithdrawal = isNamed && method === "withdraw";
    const call = isWithdrawal
      ? concert.withdraw([name])
      : concert.stock(isNamed ? [name] : at, { overwrite });
    const result = await noted(`${method} ${at}`, call);
    const isInUse = (holds: readonly Use[]): boolean =>
      isNamed
        ? isWithdrawal && holds.some(({ now }) => now.units.includes(name))
        : overwrite && holds.reduce((n, { now }) => n + now.quantity, 0) > at;
    if (!result.ok) {
      const causes = {
        taken: isInUse([...shop.possible, ...shop.unreported()]),
        exists: at !== total && at !== shop.total,
        "not-found": shop.seats.get(name) !== true,
      };
      return shop.check("refusal-has-cause", causes[result.reason], result);
    }
    shop.check("never-oversold", !isInUse(shop.sure), result);
    if (!isNamed) shop.count = overwrite ? at : shop.count;
    else if (overwrite || !shop.seats.has(name)) shop.seats.set(name, !isWithdrawal);
    shop.check("results-are-true", result.total === shop.total, result);
  };

  const stop = new AbortController();
  const map = new Map<string, string>();
  const watching = (async (): Promise<void> => {
    for await (const changes of theirs.watchUnits({ signal: stop.signal }))
      for (const { unit, state } of changes) map.set(unit, state);
  })();
  watching.catch(() => {});

  /** Returns the first promise that the views break. A waiter or an expiry may soon repair it. */
  const problem = async (): Promise<[promise: string, what: unknown] | undefined> => {
    shop.settle();
    shop.begin();
    const listed = (await take(concert.list())) as Hold[];
    const difference = shop.differenceTo(listed);
    if (difference !== undefined) return ["told-stays-true", difference];
    // The choice moves with the log, because a random number would change the program.
    const told = toldAt({ back: world.log.length });
    for (const by of ["id", "key", "for"] as const) {
      const id = told?.now[by];
      const items = id === undefined ? undefined : await findItems(world, id);
      if (told && items && !shop.isFound(told, by, items))
        return ["find-is-true", { by, told, items }];
    }
    const totals = await audit(concert).catch(String);
    if (typeof totals === "string") return ["views-agree", totals];
    const units = (await take(concert.units())) as { unit: string; state: string }[];
    const stale = units.find(({ unit, state }) => map.get(unit) !== state);
    if (stale !== undefined) return ["views-agree", stale];
    const sold = shop.holds.filter(({ now }) => now.state === "sold");
    for (const waiter of shop.waiters) {
      if (shop.shortages(waiter, shop.possible).length === 0) return ["no-idle-stock", waiter];
      // "A call with `waitMs` stops waiting once too much is sold for it to succeed. It checks
      // `perCustomer` each time that it tries to take the stock."
      const lacks = shop.shortages(waiter, sold);
      if (lacks.some((reason) => reason !== "limit")) return ["no-hopeless-wait", waiter];
    }
    const { waiting } = await concert.explain();
    return waiting === shop.waiters.size ? undefined : ["views-agree", { waiting }];
  };
  const look = async (): Promise<void> => {
    let last = await problem();
    await world.until(
      async () => last === undefined || (last = await problem()) === undefined,
      50 + 4 * world.stallMs,
    );
    if (last !== undefined) shop.check(last[0], false, last[1]);
  };

  if (isNamed) for (const name of seats(total)) shop.seats.set(name, true);
  else shop.count = total;
  await world.wait("stock", concert.stock(isNamed ? seats(total) : total));
  const waits: Promise<unknown>[] = [];
  for (const step of program.steps) {
    shop.settle();
    shop.begin();
    if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "look") await look();
    else if ("asks" in step) await world.wait(step.do, transact(step));
    else if ("at" in step) await world.wait(step.do, restock(step.do, step.at));
    else if (step.do === "confirm") await world.wait(step.do, confirm(step.options));
    else if (step.do !== "hold") await world.wait(step.do, change(step.do, step.options));
    else if (!step.options.waitMs) await world.wait(step.do, hold(step.units, step.options));
    else {
      const failed = (error: unknown): void => shop.check("no-error", false, String(error));
      waits.push(
        hold(step.units, step.options)
          .catch(failed)
          .catch(() => {}),
      );
    }
  }
  await look();
  await world.wait("the waiters", Promise.all(waits), DAY_MS);
  await look();
  stop.abort();
  await world.wait("watchUnits", watching);
  await world.wait("delete", concert.delete());
  const { entries } = await world.q.kv.range({ prefix: "inv/" });
  shop.check("nothing-is-left", entries.length === 0, entries);
}

swarmTest(
  "[INV-1] [INV-7] [INV-8] [INV-12] [INV-14] an inventory keeps the promises of its guide",
  {
    features: FEATURES,
    generate,
    run,
  },
);
