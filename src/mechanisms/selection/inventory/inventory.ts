/**
 * The inventory: a stock of named or counted units, each of which is sold at most once. A hold
 * reserves units until a deadline, and a confirmation turns the hold into a sale.
 *
 * Guarantee: free, held and sold units always add up to the total, and a unit belongs to at most
 * one hold or sale.
 *
 * Source: O'Neil, The Escrow Transactional Method (TODS 1986); Helland, Life beyond Distributed
 * Transactions (CIDR 2007).
 */
import { QuorateError } from "../../../base/errors.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { requireId } from "../../kit/values/arguments.ts";
import { keepingAlive } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import { objectOf, type Kind, type PrimitiveObject } from "../../kit/object/object.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import { isReadable, type Listed, listItems, type ListOptions } from "../../kit/object/list.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import { withRefusals } from "../../kit/object/sql-transaction.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { confirmInTransaction, holdOrWait, send } from "./calls.ts";
import {
  defineInventory,
  requireHoldMs,
  type InventoryDefinition,
  type InventoryOptions,
} from "./definition.ts";
import type * as Api from "./handle.ts";
import { holdRecord, UNITS_MAX, type Units } from "./layout.ts";
import { followUnits, summaryOf, unitExplanationOf, unitStateOf } from "./observe.ts";
import type { ConfirmStep, HoldStep, Reply, Step } from "./procedures.ts";
import { endResultOf, expectReply, holdOf, resultOf, stockResultOf } from "./results.ts";

export const INVENTORY: Kind = {
  name: "inventory",
  keyPrefix: "inv",
  itemName: "hold",
  isStaged: true,
  requires: { consistency: "linearizable" },
};

/** How many chunks of unit names `stock()` sends per round trip. */
const STEPS_AT_ONCE = 8;
const DUPLICATE_NOTE =
  "this hold already existed, so no more stock was taken; for a second hold, give another line";

/** Returns a handle for the inventory with this definition or name, without I/O. */
export function inventory(on: OnCommitment, definition: InventoryDefinition): Api.InventoryHandle;
export function inventory(
  on: OnCommitment,
  name: Name,
  options?: InventoryOptions,
): Api.InventoryHandle;
export function inventory(
  on: OnCommitment,
  given: InventoryDefinition | Name,
  options?: InventoryOptions,
): Api.InventoryHandle {
  const definition = isDefinition("inventory", given, options)
    ? (given as InventoryDefinition)
    : defineInventory(given as Name, options);
  return new Inventory(on, definition);
}

class Inventory implements Api.InventoryHandle {
  readonly name: string;
  readonly #on: PrimitiveObject;
  readonly #definition: InventoryDefinition;

  constructor(on: OnCommitment, definition: InventoryDefinition) {
    this.#on = objectOf(on, INVENTORY, definition.name);
    this.name = this.#on.name;
    this.#definition = definition;
  }

  async stock(units: Units, options: Api.StockOptions = {}): Promise<Api.Stocked> {
    requireCallOptions(this.#on.object, options, { overwrite: true });
    const { overwrite = false } = options;
    if (typeof overwrite !== "boolean")
      throw this.#on.invalidValue("overwrite", overwrite, "Give true or false.");
    const all = units === 0 ? 0 : this.#parseUnits(units, Infinity);
    const [first = 0, ...rest] = typeof all === "number" ? [all] : chunks(all, UNITS_MAX);
    let reply = await this.#sendPart({ do: "stock", units: first, overwrite }, true, options);
    // Steps run in the order in which they are sent, which preserves the order of the units.
    for (const some of chunks<Units>(rest, STEPS_AT_ONCE)) {
      const steps = some.map((each) =>
        this.#sendPart({ do: "stock", units: each, overwrite }, false, options),
      );
      reply = (await Promise.all(steps)).at(-1) ?? reply;
    }
    return stockResultOf(reply);
  }

  async withdraw(units: readonly string[], options?: CallOptions): Promise<Api.Stocked> {
    requireCallOptions(this.#on.object, options, {});
    const names = this.#parseUnits(units);
    if (typeof names === "number")
      throw this.#on.invalid(
        "withdraw takes names",
        "To lower a count, call stock(total, { overwrite: true }).",
      );
    return stockResultOf(await send(this.#on, { do: "withdraw", units: names }, options));
  }

  async hold(units: Units, options: Api.HoldOptions): Promise<Api.HoldResult> {
    const on = this.#on;
    requireCallOptions(on.object, options, { for: true, line: true, holdMs: true, waitMs: true });
    const step: HoldStep = {
      do: "hold",
      id: randomId(on.layer.entropy),
      wanted: this.#parseUnits(units),
      customer: this.#parseId("for (the customer)", options?.for),
      line: options.line === undefined ? undefined : this.#parseId("line", options.line),
      holdMs: this.#parseHoldMs(options),
      keepMs: this.#definition.keepMs,
      perCustomer: this.#definition.perCustomer,
    };
    const reply = expectReply(await holdOrWait(on, step, options), "short", "done", "same");
    if (reply.is === "same")
      return { ok: true, duplicate: true, note: DUPLICATE_NOTE, ...holdOf(reply.hold) };
    if (reply.is !== "short") return { ok: true, duplicate: false, ...holdOf(reply.hold) };
    const { reason, why, taken, free, own } = reply;
    return { ok: false, reason, why, taken, free, own: own.map(holdOf) };
  }

  async extend(
    id: string,
    options: Api.InventoryExtendOptions = {},
  ): Promise<Api.InventoryExtended> {
    requireCallOptions(this.#on.object, options, { holdMs: true });
    const { maxHoldMs } = this.#definition;
    const holdMs = this.#parseHoldMs(options);
    const step = { do: "extend", id: this.#parseHoldId(id), holdMs, maxHoldMs } as const;
    const reply = await send(this.#on.urgent, step, options);
    return resultOf(id, reply, "held", { capped: reply.is === "capped" });
  }

  async confirm(id: string, options: Api.ConfirmOptions): Promise<Api.Confirmed> {
    const on = this.#on;
    requireCallOptions(on.object, options, { key: true, only: true, onExpired: true, tx: true });
    const key = this.#parseId("key (the id of the payment)", options?.key);
    const { only, onExpired = "refuse", tx } = options;
    if (onExpired !== "refuse" && onExpired !== "retake")
      throw on.invalidValue("onExpired", onExpired, 'Give "refuse" or "retake".');
    const step: ConfirmStep = {
      do: "confirm",
      id: this.#parseHoldId(id),
      key,
      only: only === undefined ? undefined : this.#parseUnits(only),
      retake: onExpired === "retake",
      perCustomer: this.#definition.perCustomer,
    };
    const reply = await (tx === undefined ? send : confirmInTransaction)(on.urgent, step, options);
    return resultOf(id, reply, "held", { duplicate: reply.is === "same" });
  }

  async void(id: string, options?: CallOptions): Promise<Api.Voided> {
    requireCallOptions(this.#on.object, options, {});
    const reply = await send(this.#on.urgent, { do: "void", id: this.#parseHoldId(id) }, options);
    return endResultOf(id, reply, "held", "voided");
  }

  async restock(id: string, options?: CallOptions): Promise<Api.Restocked> {
    requireCallOptions(this.#on.object, options, {});
    const reply = await send(this.#on, { do: "restock", id: this.#parseHoldId(id) }, options);
    return endResultOf(id, reply, "sold", "restocked");
  }

  async get(id: string, options?: CallOptions): Promise<Api.Hold | undefined> {
    requireCallOptions(this.#on.object, options, {});
    const reply = await send(this.#on, { do: "get", id: this.#parseHoldId(id) }, options);
    const { hold } = expectReply(reply, "seen");
    return hold && holdOf(hold);
  }

  async holds(options: Api.HoldsOptions): Promise<readonly Api.Hold[]> {
    requireCallOptions(this.#on.object, options, { for: true });
    const customer = this.#parseId("for (the customer)", options?.for);
    const reply = await send(this.#on, { do: "look", customer }, options);
    return (expectReply(reply, "seen").own ?? []).map(holdOf);
  }

  list(options: ListOptions = {}): AsyncGenerator<Listed<Api.Hold>, void> {
    return listItems(this.#on, options, {
      states: ["held", "confirming", "sold"],
      part: "h",
      read: (kvs) =>
        kvs.map((kv) =>
          isReadable(this.#on, holdRecord, kv) ? holdOf(holdRecord.decode(kv)) : undefined,
        ),
    });
  }

  units(options: ListOptions = {}): AsyncGenerator<Listed<Api.UnitState>, void> {
    return listItems(this.#on, options, {
      states: ["free", "held", "sold"],
      part: "u",
      read: (kvs) =>
        kvs
          .map((kv) => unitStateOf(this.#on, kv))
          .map((unit) => (unit.state === "not-found" ? undefined : unit)),
    });
  }

  watchUnits(options: CallOptions = {}): AsyncGenerator<readonly Api.UnitState[], void> {
    requireCallOptions(this.#on.object, options, {});
    return keepingAlive(this.#on.layer, followUnits(this.#on, options));
  }

  explain(unit: string, options?: CallOptions): Promise<Api.UnitExplanation>;
  explain(options?: CallOptions): Promise<Api.InventoryExplanation>;
  async explain(first: string | CallOptions = {}, options: CallOptions = {}): Promise<object> {
    requireCallOptions(this.#on.object, typeof first === "string" ? options : first, {});
    if (typeof first !== "string")
      return await withRefusals(this.#on, await summaryOf(this.#on, first), first);
    return await unitExplanationOf(this.#on, this.#parseId("the unit", first), options);
  }

  watch(options: CallOptions = {}): AsyncGenerator<Api.InventoryExplanation, void> {
    return watchExplanation(this.#on, options, () => this.explain(options));
  }

  async delete(options?: CallOptions): Promise<Deleted> {
    requireCallOptions(this.#on.object, options, {});
    for (let isFirst = true; ; isFirst = false) {
      const reply = await this.#sendPart({ do: "remove", isFirst }, isFirst, options);
      if (reply.is === "refused") return deleteResult(this.#on.object, !isFirst);
    }
  }

  #parseHoldMs({ holdMs = this.#definition.holdMs }: Api.InventoryExtendOptions): number {
    requireHoldMs(this.#on.object, holdMs, this.#definition.maxHoldMs);
    return holdMs;
  }

  #parseUnits(given: Units, most: number = UNITS_MAX): Units {
    const on = this.#on;
    if (typeof given === "number") {
      on.requireCount("the quantity", given);
      return given;
    }
    if (!Array.isArray(given) || given.length === 0) {
      const what = Array.isArray(given) ? "an empty list" : formatValue(given);
      throw on.invalid(`was given ${what} as units`, 'Give names, as ["A1"], or a quantity.');
    }
    if (given.length > most)
      throw on.invalid(`was given ${given.length} units`, `Give at most ${most} at once.`);
    const names = new Set<string>();
    for (const each of given) {
      const name = this.#parseId("a unit", each);
      if (names.has(name)) throw on.invalid(`was given ${name} twice`, "Name each unit once.");
      names.add(name);
    }
    return [...names];
  }

  #parseHoldId(given: unknown): string {
    return this.#parseId("the id of the hold", given);
  }

  #parseId(what: string, given: unknown): string {
    requireId(this.#on, what, given);
    return given as string;
  }

  /**
   * Sends one part of a call that needs several requests. Errors after the first part are marked
   * indefinite, because the call has already had some effect.
   */
  async #sendPart(step: Step, isFirst: boolean, options: CallOptions | undefined): Promise<Reply> {
    try {
      return await send(this.#on, step, options);
    } catch (error) {
      if (isFirst || !QuorateError.is(error)) throw error;
      const remedy = "The call was partly applied. Repeat it to finish.";
      throw new QuorateError({ ...error.failure, outcome: "indefinite", remedy }, error);
    }
  }
}

function chunks<T>(all: readonly T[], size: number): T[][] {
  const length = Math.ceil(all.length / size);
  return Array.from({ length }, (_, at) => all.slice(at * size, (at + 1) * size));
}
