/** Describes the inventory for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { INVENTORY, inventory } from "./inventory.ts";
import type { InventoryExplanation } from "./handle.ts";
import { objectOf } from "../../kit/object/object.ts";
import { findHolds } from "./observe.ts";

export const inventoryDescriptor: Descriptor = {
  ...INVENTORY,
  mechanism: "selection",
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
    "units and sales stay until delete(), on a Quorate server in memory: keep a catalogue of millions in a database, and stock only what is on sale",
    "on etcd, PostgreSQL and Redis all processes compete for the totals: give each section of a large venue its own inventory",
  ],
  layout: [
    "inv/<name>/: JSON totals; u<unit> a named unit; f<rank> a free unit; c<customer> a customer's unit count and open holds",
    "h<id> a hold or sale; e<instant><id> its deadline; k<key> its idempotency key; x/<id> an ended hold; w/<id> a waiter",
  ],
  examples: [
    "concert stock A11,A12,A13",
    "concert hold A11,A12 --for ann --hold-ms 300000",
    "concert explain-unit A12",
    "concert list",
  ],
  handle: inventory,
  find: (on, name, id, options) => findHolds(objectOf(on, INVENTORY, name), id, options),
  inspectOptions: {},
  metrics: [
    {
      name: "quorate_inventory_units",
      help: "Units of an inventory, by state.",
      read: ({ free, held, sold }: InventoryExplanation) => ({ free, held, sold }),
    },
  ],
};
