/** Polls for a condition. The conformance suite ships this function, so it is defined there. */
export { until } from "../../src/conformance/until.ts";
