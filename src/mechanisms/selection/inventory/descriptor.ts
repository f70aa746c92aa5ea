/** Describes the inventory for the docs, the CLI and `explain`. */
import {
  changeResult,
  type Descriptor,
  listInput,
  readMethod,
  writeMethod,
} from "../../kit/descriptor.ts";
import type { Schema } from "../../kit/schema.ts";
import {
  flag,
  integer,
  json,
  list,
  withHelp,
  oneOf,
  optional,
  shape,
  text,
} from "../../kit/schema.ts";
import { INVENTORY, inventory } from "./inventory.ts";
import type { Units } from "./layout.ts";

const units: Schema<Units> = {
  accepts: 'a quantity, or names as A1,A2 or ["101"]',
  read: (value) => {
    if (typeof value !== "string") return integer.read(value) ?? list(text).read(value);
    return /^(\[|-?[\d.]+$)/.test(value) ? undefined : value.split(",");
  },
};
const holdMs = withHelp(
  "how long the hold lasts from now (default: 10 minutes)",
  optional(integer),
);
const overwrite = withHelp(
  "change the total, or put withdrawn units on sale again",
  optional(flag),
);
const stocked = shape({ ok: flag, total: integer, free: integer });
const ofHold = { ok: flag, id: text, state: text, for: text, units: list(text), quantity: integer };
const open = shape({ ...ofHold, line: optional(text), expiresAt: json });
const closed = shape({ ...ofHold, duplicate: flag });
const byId = { positional: ["id"] } as const;
const byUnits = { positional: ["units"] } as const;
const paged = { cost: "1 round trip for each 1,000" } as const;

export const inventoryDescriptor: Descriptor = {
  ...INVENTORY,
  mechanism: "selection",
  createdBy: ["stock"],
  layer: "commitment",
  summary: "Seats or tickets that are held until a deadline and sold once",
  answers: {
    who: "processes that sell the same stock",
    shape: "centralised: the totals, and a record for each named unit, hold and customer",
    what: "which customer gets which unit",
    how: "one atomic step checks and takes the stock, and a second one confirms the sale",
    failure: "its holds expire, unless another process confirms or voids them",
    speed: "each process batches the steps of its callers and sends one request at a time",
  },
  guarantee:
    "a unit belongs to at most one hold or sale; free, held and sold units add up to the total",
  failureModes: [
    "a payment arrives after its hold has expired: confirm refuses, and you refund",
    "confirm throws an indefinite error: the sale may exist, so repeat the call and do not refund",
    "units and sales stay in memory until delete(): keep a catalogue of millions in a database, and stock only what is on sale",
    "on etcd and PostgreSQL all processes compete for the totals: give each section of a large venue its own inventory",
  ],
  layout: [
    "inv/<name>/: JSON totals; u<unit> a named unit; f<rank> a free unit; c<customer> a customer's unit count and open holds",
    "h<id> a hold or sale; e<instant><id> its deadline; k<key> its idempotency key; x/<id> an ended hold; w/<id> a waiter",
  ],
  options: shape({
    perCustomer: withHelp("how many units a customer may have", optional(integer)),
    maxHoldMs: withHelp(
      "how long a hold may last with extensions (default: 24 hours)",
      optional(integer),
    ),
  }),
  methods: {
    stock: writeMethod(
      "add new named units, or set the first total",
      stocked,
      { units, overwrite },
      byUnits,
    ),
    withdraw: writeMethod("take free named units off sale", stocked, { units }, byUnits),
    hold: writeMethod(
      `reserve units, all or none; 5 is a quantity, '["5"]' is a name`,
      shape({ ...open.fields, note: optional(text) }),
      {
        units,
        for: withHelp("the customer; required for hold", text),
        line: withHelp("the line of the basket; each line gets its own hold", optional(text)),
        holdMs,
        waitMs: withHelp(
          "how long to wait for units that others hold (default: 0)",
          optional(integer),
        ),
      },
      byUnits,
    ),
    extend: writeMethod("move the deadline of a hold", open, { id: text, holdMs }, byId),
    confirm: writeMethod(
      "turn a hold into a sale",
      closed,
      {
        id: text,
        key: withHelp("the id of the payment; required for confirm", text),
        only: withHelp("sell this part and return the rest", optional(units)),
        onExpired: withHelp("what to do with an expired hold", optional(oneOf("refuse", "retake"))),
      },
      byId,
    ),
    void: writeMethod(
      "end a hold and return its stock",
      closed,
      { id: text },
      { ...byId, preview: "get" },
    ),
    restock: writeMethod("undo a sale", closed, { id: text }, { ...byId, preview: "get" }),
    get: readMethod(
      "show one hold or sale",
      shape({ ...open.fields, key: optional(text) }),
      { id: text },
      byId,
    ),
    list: readMethod(
      "list open holds and sales",
      list(json),
      listInput("held", "confirming", "sold"),
      paged,
    ),
    units: readMethod("list the named units", list(json), listInput("free", "held", "sold"), paged),
    explain: readMethod(
      "show who has a unit, and for how long",
      shape({ summary: text }),
      { unit: text },
      { positional: ["unit"], cost: "2 round trips" },
    ),
    watchUnits: readMethod(
      "show the named units as they change",
      json,
      {},
      { streams: true, cost: "1 listing, 1 watch" },
    ),
    watch: readMethod(
      "show the totals as they change",
      json,
      {},
      { streams: true, cost: "2 round trips a second" },
    ),
    delete: writeMethod(
      "delete the inventory with its sales",
      changeResult,
      {},
      { deletes: true, cost: "1 round trip and flush for each 90 keys" },
    ),
  },
  examples: [
    "concert stock A11,A12,A13",
    "concert hold A11,A12 --for ann --hold-ms 300000",
    "concert explain A12",
    "concert list",
  ],
  handle: inventory,
  inspectOptions: {},
};
