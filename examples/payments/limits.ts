/**
 * The limits that the service has agreed with the card processor.
 *
 * In any span of `t` seconds, a customer is charged at most
 * `BURST + RATE_PER_SECOND * (t + LATE_S)` times.
 */

export const RATE_PER_SECOND = 5;
export const BURST = 5;
/** After this time, the processor refuses a request and the service stops waiting for it. */
export const CHARGE_WITHIN_MS = 1_000;
/**
 * The maximum delay between passing the rate limit and being charged. It has three parts:
 * - 1 s before a slow rate limit call counts as an outage
 * - 1 s before the processor refuses the request
 * - 1 s that the backend's clock may jump forward after a server was killed
 */
export const LATE_S = 3;
