/** The methods of the counter in the protocol and the CLI. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, read, stream, write } from "../../kit/methods/method.ts";
import { counter, type CounterExplanation } from "./counter.ts";
import { counterDescriptor } from "./descriptor.ts";

const value = z.int();
const bounds = {
  min: value.optional().describe("lower bound of the value, inclusive"),
  max: value.optional().describe("upper bound of the value, inclusive"),
};

export const counterApi: Api = {
  descriptor: counterDescriptor,
  explanation: explains<CounterExplanation>()(is.object({ ...is.explanation, value, ...bounds })),
  methods: {
    add: write({
      summary: "add to the value; a negative number subtracts",
      creates: true,
      positional: ["by"],
      input: { by: value.describe("the number to add"), ...bounds },
      result: z.union([is.ok({ value }), is.refused(["max", "min"], { value })]),
      isStored: async (at) => (await counter(at, at.name).get(at.options)) !== 0,
      call: (at, { by, ...options }) => counter(at, at.name, options).add(by, at.options),
    }),
    get: read({
      summary: "show the value",
      input: {},
      result: is.ok({ value: value.describe("0 if nothing is stored") }),
      call: async (at) => ({ ok: true, value: await counter(at, at.name).get(at.options) }),
    }),
    reset: write({
      summary: "set the counter to 0, and show the previous value",
      destructive: true,
      input: {},
      result: is.ok({ previous: value }),
      call: async (at) => ({ ok: true, previous: await counter(at, at.name).reset(at.options) }),
    }),
  },
  streams: {
    watch: stream({
      summary: "show the value, then each change",
      input: {},
      call: (at) => counter(at, at.name).watch(at.options),
    }),
  },
};
