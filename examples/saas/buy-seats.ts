/** The saga of an order. Either every user gets a seat, or the tenant pays nothing. */
import { JobError, steps } from "quorate";
import { BuySeats } from "./definitions.ts";
import type { Once } from "./exactly-once.ts";

const FEE_CENTS = 100;
const SEAT_CENTS = 900;

export const buySeats = (once: Once) =>
  steps(BuySeats)
    .step("fee", {
      run: ({ id, key, input }) =>
        once.step(key, (db) => db.book(input.tenant, "fee", id, -FEE_CENTS)),
      // This compensation runs last, so it also records the failure.
      compensate: async ({ id, key, input }) => {
        await once.undo(key, (db) => db.book(input.tenant, "fee-refund", id, FEE_CENTS));
        await once.apply(`failed/${id}`, (db) => db.endOrder(id, "failed"));
      },
    })
    .each("seats", {
      items: ({ input }) => input.emails,
      run: ({ id, key, input, item: email }) =>
        once.step(key, async (db) => {
          const isNew = await db.addSeat(input.tenant, email);
          if (!isNew) throw new JobError("the user already has a seat", { retry: false });
          await db.book(input.tenant, "seat", `${id}/${email}`, -SEAT_CENTS);
        }),
      compensate: ({ id, key, input, item: email }) =>
        once.undo(key, async (db) => {
          await db.removeSeat(input.tenant, email);
          await db.book(input.tenant, "seat-refund", `${id}/${email}`, SEAT_CENTS);
        }),
    })
    .pivot("confirm", {
      run: ({ id }) => once.apply(`done/${id}`, (db) => db.endOrder(id, "done")),
    });
