/** The methods of the inventory in the protocol and the CLI. */
import * as z from "zod";
import { ID_LENGTH_MAX } from "../../kit/values/arguments.ts";
import { pageOf, paging, scanPage } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  deletion,
  explains,
  read,
  stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import { objectOf } from "../../kit/object/object.ts";
import { notFound } from "../../kit/object/results.ts";
import { waitIfAsked } from "../contention/methods.ts";
import { DURATION_MS_MAX, type InventoryOptions } from "./definition.ts";
import { inventoryDescriptor } from "./descriptor.ts";
import type { InventoryExplanation, InventoryHandle, Stocked } from "./handle.ts";
import { INVENTORY, inventory } from "./inventory.ts";
import { UNITS_MAX } from "./layout.ts";
import { peekHold } from "./observe.ts";

const anyId = is.word.max(ID_LENGTH_MAX);
const id = anyId.describe("the id of the hold");
const customer = anyId.describe("the customer");
const names = z.array(anyId).min(1);
const someUnits = z.union([is.positive, names.max(UNITS_MAX)]);
const periodMs = z.number().min(1).max(DURATION_MS_MAX).optional();
const duration = {
  holdMs: periodMs.describe("how long the hold lasts from now; default 10 minutes"),
  maxHoldMs: periodMs.describe("how long a hold may last with extensions; default 24 hours"),
};
const perCustomer = is.positive.optional().describe("how many units a customer may have");

const hold = {
  id: z.string(),
  state: z.enum(["held", "confirming", "sold", "expired", "voided", "restocked"]),
  for: z.string().describe("the customer"),
  line: z.string().optional(),
  units: z.array(z.string()).describe("empty if the inventory tracks only a quantity"),
  quantity: is.count,
  expiresAt: is.instant,
  token: z.int().describe("the fencing token"),
  key: z.string().optional().describe("for a sale: the id of the payment"),
};
const unit = { unit: z.string(), state: z.enum(["free", "held", "sold", "not-found"]) };
const changed = is.ok({ ...is.accepted.shape, ...hold });
const notOpen = is.refused(["expired", "voided", "sold", "restocked", "not-found"]);
const stocked = is.ok({ total: z.int(), free: z.int() });
const waiting = is.count.describe("how many calls wait for stock");

const handle = (at: Target, options?: InventoryOptions): InventoryHandle =>
  inventory(at, at.name, options);

/** `stock` and `withdraw` share a result type, but each has only some of its reasons. */
type StockedOr<Reason> = Promise<Stocked & ({ readonly ok: true } | { readonly reason: Reason })>;

export const inventoryApi: Api = {
  descriptor: inventoryDescriptor,
  explanation: explains<InventoryExplanation>()(
    is.object({
      ...is.explanation,
      total: z.int(),
      free: z.int(),
      held: z.int(),
      sold: z.int(),
      waiting,
      unreadable: z.array(z.string()).optional().describe("overdue holds that keep their stock"),
    }),
  ),
  methods: {
    stock: write({
      summary: "add new named units, or set the first total",
      cost: "1 round trip and flush for each 256 names",
      positional: ["units"],
      creates: true,
      idempotent: true,
      input: {
        units: z.union([is.count, names.max(10_000)]).describe("a quantity, or the names of units"),
        overwrite: z
          .boolean()
          .optional()
          .describe("change the total, or put withdrawn units on sale again"),
      },
      result: z.union([stocked, is.refused(["taken", "exists"])]),
      call: (at, { units, overwrite }) =>
        handle(at).stock(units, { overwrite, ...at.options }) as StockedOr<"taken" | "exists">,
    }),
    withdraw: write({
      summary: "take free named units off sale",
      positional: ["units"],
      input: { units: names.max(UNITS_MAX).describe("the names of the units") },
      result: z.union([stocked, is.refused(["taken", "not-found"])]),
      call: (at, { units }) =>
        handle(at).withdraw(units, at.options) as StockedOr<"taken" | "not-found">,
    }),
    hold: write({
      summary: "reserve units, all or none",
      room: "quota",
      positional: ["units"],
      waits: true,
      idempotent: true,
      input: {
        units: someUnits.describe("a quantity, or the names of units"),
        for: customer,
        line: anyId.optional().describe("the line of the basket; each line gets its own hold"),
        ...duration,
        perCustomer,
        keepMs: periodMs.describe("how long an expired or voided hold is kept; default 24 hours"),
        waitMs: waitIfAsked,
      },
      result: z.union([
        is.ok({ ...changed.shape, note: z.string().optional() }),
        is.refused(["taken", "sold-out", "limit", "not-found"], {
          taken: z.array(z.string()).describe("the requested units that are held or sold"),
          free: z.int(),
          own: z.array(is.object(hold)).describe("the customer's latest open holds"),
        }),
      ]),
      call: (at, { units, maxHoldMs, perCustomer, keepMs, ...options }) =>
        handle(at, { maxHoldMs, perCustomer, keepMs }).hold(units, { ...options, ...at.options }),
    }),
    extend: write({
      summary: "move the deadline of a hold",
      positional: ["id"],
      input: { id, ...duration },
      result: z.union([
        is.ok({ ...hold, capped: z.boolean().describe("maxHoldMs made the deadline earlier") }),
        notOpen,
      ]),
      call: (at, { id, ...options }) => handle(at, options).extend(id, at.options),
    }),
    confirm: write({
      summary: "turn a hold into a sale",
      positional: ["id"],
      idempotent: true,
      input: {
        id,
        key: anyId.describe("the id of the payment"),
        only: someUnits.optional().describe("sell this part and return the rest"),
        onExpired: z
          .enum(["refuse", "retake"])
          .optional()
          .describe("retake sells an expired hold if its stock is still free"),
        perCustomer,
      },
      result: z.union([changed, notOpen]),
      call: (at, { id, perCustomer, ...options }) =>
        handle(at, { perCustomer }).confirm(id, { ...options, ...at.options }),
    }),
    void: write({
      summary: "end a hold and return its stock",
      positional: ["id"],
      destructive: true,
      idempotent: true,
      preview: "get",
      input: { id },
      result: z.union([changed, is.refused(["expired", "sold", "restocked", "not-found"])]),
      call: (at, { id }) => handle(at).void(id, at.options),
    }),
    restock: write({
      summary: "undo a sale",
      positional: ["id"],
      destructive: true,
      idempotent: true,
      preview: "get",
      input: { id },
      result: z.union([changed, is.refused(["held", "expired", "voided", "not-found"])]),
      call: (at, { id }) => handle(at).restock(id, at.options),
    }),
    get: read({
      summary: "show one hold or sale",
      positional: ["id"],
      input: { id },
      result: z.union([is.ok(hold), is.refused(["not-found"])]),
      call: async (at, { id }) => {
        const found = await peekHold(objectOf(at, INVENTORY, at.name), id, at.options);
        return found ? { ok: true as const, ...found } : notFound(`hold ${id}`);
      },
    }),
    holds: read({
      summary: "list the open holds of a customer",
      input: { for: customer },
      result: is.ok({ items: z.array(is.object(hold)).describe("at most 100, oldest first") }),
      call: async (at, input) => ({
        ok: true,
        items: await handle(at).holds({ ...input, ...at.options }),
      }),
    }),
    list: read({
      summary: "list open holds and sales; an empty page can have a `next`",
      input: { state: z.enum(["held", "confirming", "sold"]).optional(), ...paging },
      result: pageOf(hold),
      call: (at, { state, limit, after }) => {
        const all = handle(at).list({ after, ...at.options });
        return scanPage(at, all, limit, (each) => each.state === (state ?? each.state));
      },
    }),
    units: read({
      summary: "list the named units; an empty page can have a `next`",
      input: { state: z.enum(["free", "held", "sold"]).optional(), ...paging },
      result: pageOf(unit),
      call: (at, { state, limit, after }) => {
        const all = handle(at).units({ after, ...at.options });
        return scanPage(at, all, limit, (each) => each.state === (state ?? each.state));
      },
    }),
    explainUnit: read({
      summary: "show who has a unit, and for how long",
      cost: "2 round trips",
      positional: ["unit"],
      input: { unit: anyId.describe("the name of the unit") },
      result: is.ok({ ...unit, summary: z.string(), hold: is.object(hold).optional(), waiting }),
      call: async (at, { unit }) => ({ ok: true, ...(await handle(at).explain(unit, at.options)) }),
    }),
    delete: deletion("delete the inventory with its sales", handle, {
      cost: "1 round trip and flush for each 90 keys",
      preview: "explain",
    }),
  },
  streams: {
    watchUnits: stream({
      summary: "show the named units as they change",
      cost: "1 listing, 1 watch",
      input: {},
      call: (at) => handle(at).watchUnits(at.options),
    }),
    watch: stream({
      summary: "show the totals as they change",
      cost: "2 round trips a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
};
