/** What the customers, the shop and the services send each other. */

export interface Order {
  readonly id: string;
  readonly items: number;
  readonly cents: number;
}

/** What the shop tells a customer. */
export type Outcome = "done" | "compensated" | "needs-attention";

/** What a service tells the shop. "declined" has the status 409, and "failed" has 500. */
export type Reply = "ok" | "declined" | "failed";

/** How long the shop waits for a service. */
export const STEP_TIMEOUT_MS = 500;
