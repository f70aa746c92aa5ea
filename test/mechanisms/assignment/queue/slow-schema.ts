/** An asynchronous schema for the tests of order. */
import type { StandardSchema } from "../../../../src/sdk/index.ts";

/** Takes as many ms as the payload says. It refuses a negative payload at once. */
export function slowSchema(sleep: (ms: number) => Promise<unknown>): StandardSchema<number> {
  const validate = async (given: unknown) => {
    const value = Number(given);
    if (value > 0) await sleep(value);
    return value < 0 ? { issues: [{ message: "is negative" }] } : { value };
  };
  return { "~standard": { version: 1, vendor: "test", validate } };
}
