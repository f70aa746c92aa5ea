/** What the customers, the shop and the services send each other. */

export interface Order {
  readonly id: string;
  readonly lines: readonly { readonly product: string; readonly count: number }[];
  readonly cents: number;
}

/** What the shop asks a service to book for an order: units of a product, cents or parcels. */
export interface Booking {
  readonly order: string;
  readonly what: string;
  readonly amount: number;
}

/** What the shop tells a customer. */
export type Outcome = "done" | "compensated" | "needs-attention";

/** What a service tells the shop. "declined" has the status 409, and "failed" has 500. */
export type Reply = "ok" | "declined" | "failed";

/** How long the shop waits for a service. */
export const STEP_TIMEOUT_MS = 500;
